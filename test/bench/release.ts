/**
 * npm run bench -- release: compares the CPU time that the daemons of two builds need for small operations. Each build has
 * a drive for each situation. The two take short turns, because the speed of a machine varies from one second to the next.
 * The CPU time includes the work that a daemon defers. paired.ts decides which rows are marked as slower or faster.
 *
 *   --release NAME   the reference: a folder of test/fixtures from release 1.2 on, or `this` (the last release)
 *   --build NAME     the build that is compared with it (this)
 *   --rounds N       measured rounds, after one that warms the daemons up (5)
 *   --scale X        multiplies the number of operations in a round (1)
 *   --only A,B       some of create, rename, unlink, save and sqlite
 *   --values FILE    also writes the values of all rounds, as JSON
 */
import { existsSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import type { Assert } from 'brittle'
import { program } from '../../bin/program.js'
import { DFS } from '../helpers/mount.js'
import { fixtureOf, LAST_RELEASE, releasedDfs, RELEASES } from '../helpers/released.js'
import { compare, geometricMean, mean, variance, type Series } from './paired.js'
import { MeasuredDrive, SITUATIONS, type Situation } from './release-drives.js'
import { OPERATIONS, type Operation } from './release-operations.js'

/** Microseconds of CPU time for one operation: by situation and operation, with a pair for each round. */
type Results = Record<string, Record<string, Series>>

/** The turns of each build within one operation of a round. A turn takes about 20 ms. */
const TURNS = 50
const VERDICTS = { more: 'slower', less: 'faster', same: '' }

const { values: options } = parseArgs({
  options: {
    release: { type: 'string', default: LAST_RELEASE },
    build: { type: 'string', default: 'this' },
    rounds: { type: 'string', default: '5' },
    scale: { type: 'string', default: '1' },
    only: { type: 'string', default: Object.keys(OPERATIONS).join() },
    values: { type: 'string' },
  },
})
const [rounds, scale] = [Number(options.rounds), Number(options.scale)]

const teardowns: (() => unknown)[] = []
const t = { teardown: (end: () => unknown) => teardowns.unshift(end) } as unknown as Assert
let isInterrupted = false

function chosenOperations(): [string, Operation][] {
  const names = options.only.split(',')
  const unknown = names.find((name) => !Object.hasOwn(OPERATIONS, name))
  if (unknown !== undefined) throw new Error(`there is no operation '${unknown}'`)
  for (const name of names) {
    const { after } = OPERATIONS[name]
    if (after) names.push(after)
  }
  return Object.entries(OPERATIONS)
    .filter(([name]) => names.includes(name))
    .map(([name, operation]) => [name, { ...operation, count: Math.ceil(operation.count * scale) }])
}

/** Both builds must run from their bundles, as an installed dfs does. */
async function programOf(name: string): Promise<string> {
  if (name === 'this') {
    if (!program('daemon-process').includes('/dist/packed/'))
      throw new Error('the bundles are stale; run npm run build')
    return DFS
  }
  const kept: string[] = RELEASES.filter((release) => existsSync(fixtureOf(release, 'dfs.tar.xz')))
  if (!kept.includes(name)) throw new Error(`the fixtures have no program of '${name}'; choose from ${kept.join(', ')}`)
  return releasedDfs(t, name)
}

/** For each situation, the drive of the reference and that of the build. */
async function openDrives(): Promise<Map<Situation, MeasuredDrive[]>> {
  const programs = [await programOf(options.release), await programOf(options.build)]
  const situations = Object.keys(SITUATIONS) as Situation[]
  const opening = situations.map((situation) => programs.map((path) => MeasuredDrive.open(t, path, situation)))
  // After a failure, no daemon may start behind the teardowns.
  await Promise.allSettled(opening.flat())
  const drives = new Map<Situation, MeasuredDrive[]>()
  for (const [i, situation] of situations.entries()) drives.set(situation, await Promise.all(opening[i]))
  const flags = drives.get('alone')!.map(({ nodeFlags }) => nodeFlags)
  if (flags[0] !== flags[1]) console.error(`The builds choose different flags for Node:\n${flags.join('\n')}`)
  return drives
}

function alternate({ count, start }: Operation, dirs: string[]): void {
  const workers = dirs.map(start)
  const turn = Math.ceil(count / TURNS)
  for (let from = 0; from < count; from += turn)
    for (const worker of workers) for (let i = from; i < Math.min(from + turn, count); i++) worker.step(i)
  for (const worker of workers) worker.end()
}

async function measure(operations: [string, Operation][], drives: Map<Situation, MeasuredDrive[]>): Promise<Results> {
  const results: Results = {}
  for (let round = 0; round <= rounds; round++) {
    console.error(round === 0 ? 'warming up' : `round ${round} of ${rounds}`)
    for (const [name, operation] of operations) {
      for (const [situation, pair] of drives) {
        if (round > 0) await Promise.all(pair.map((drive) => drive.rest()))
        if (isInterrupted) throw new Error('interrupted')
        const dirs = pair.map(({ dir }) => join(dir, `round-${round}`))
        alternate(operation, round % 2 === 0 ? dirs : dirs.reverse())
        const record = (side: number, cpuSec: number[]): void => {
          for (const [i, label] of round > 0 ? SITUATIONS[situation].entries() : [])
            ((results[label] ??= {})[name] ??= [[], []])[side].push((cpuSec[i] * 1e6) / operation.count)
        }
        await Promise.all(pair.map((drive, side) => drive.endWork((cpuSec) => record(side, cpuSec))))
      }
    }
  }
  const all = [...drives.values()].flat()
  await Promise.all(all.map((drive) => drive.rest()))
  for (const drive of all) await drive.check()
  return results
}

/** For several series, the costs are the geometric means within each round. */
function row(title: string, series: Series[], similar = series): string {
  const costs = [0, 1].map((side) => {
    const us = series[0][side].map((_, round) => geometricMean(series.map((one) => one[side][round])))
    return `${Math.round(mean(us)).toLocaleString('en')} ± ${Math.round(Math.sqrt(variance(us)))}`
  })
  const { ratio, low, high, verdict } = compare(series, similar)
  const interval = `${low.toFixed(2)} to ${high.toFixed(2)}`
  return `| ${[title, ...costs, ratio.toFixed(2), interval, VERDICTS[verdict]].join(' | ')} |`
}

function table(results: Results): string {
  const all = Object.values(results).flatMap((byName) => Object.values(byName))
  return [
    `| µs of CPU time, ± the standard deviation | ${options.release} | ${options.build} | ratio | 99% interval | |`,
    '|---|---|---|---|---|---|',
    ...Object.entries(results).flatMap(([label, byName]) => [
      ...Object.entries(byName).map(([name, series]) => row(`${label}: ${name}`, [series], Object.values(byName))),
      row(`**${label}: mean**`, Object.values(byName)),
    ]),
    row('**mean of all**', all),
  ].join('\n')
}

for (const signal of ['SIGINT', 'SIGTERM'] as const) process.on(signal, () => (isInterrupted = true))
try {
  if (!Number.isInteger(rounds) || rounds < 2) throw new Error('--rounds takes a whole number above 1')
  if (!(scale > 0)) throw new Error('--scale takes a number above 0')
  const results = await measure(chosenOperations(), await openDrives())
  console.log(table(results))
  if (options.values) writeFileSync(options.values, JSON.stringify(results))
} catch (error) {
  console.error(`bench: ${error instanceof Error ? error.message : String(error)}`)
  process.exitCode = 1
} finally {
  for (const end of teardowns) await end()
}

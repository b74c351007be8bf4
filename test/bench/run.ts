/**
 * npm run bench: the phases of the speed table on a plain directory, dfs mounts
 * and gocryptfs (where installed), interleaved: each round runs each phase on
 * every target in turn, in an order that rotates, so that a slow minute of the
 * machine hits all of them. What counts are the ratios within a round.
 */
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { memoryOf } from '../helpers/mount.js'
import { need } from '../helpers/programs.js'
import { must, sleep } from '../helpers/run.js'
import { CpuMeter } from './cpu.js'
import { DFS_TARGETS } from './dfs-target.js'
import { PHASES, phasesFor, type Round } from './phases.js'
import { recordWhile } from './profile.js'
import { rowOf, table, type Values } from './report.js'
import { writeSourceTar } from './source-tree.js'
import { comparison, cpuTable } from './summary.js'
import { defaultTargets, openTarget, type Target } from './targets.js'

const HELP = `npm run bench -- [OPTION...]
  --rounds N         rounds, each with its own random data (5)
  --phases A,B       only these: ${PHASES.map((p) => p.id).join(' ')}
  --targets A,B      ext4, dfs (alone), dfs-off and dfs-on (a second device is off, or connected), gocryptfs,
                     gocryptfs-on (with two Syncthings), limit, NAME=DIR (${defaultTargets().join(',')})
  --subject NAME     the target that the bars are for (dfs)
  --size MIB         the big file (1024)
  --files N          small files (10000)
  --rest SECONDS     the wait before the daemons' memory is measured (90)
  --dir DIR          on the disk that all targets end up on (${tmpdir()})
  --seed N           of the random data (the time)
  --profile DIR      CPU profiles of the dfs daemon's main thread, one a phase, in DIR
  --json             the rows and all values, as JSON
Needs root, to drop the kernel's caches.`

interface Settings { rounds: number; phases: string[] | undefined; targets: string[]; subject: string; bigBytes: number; files: number; restSec: number; dir: string; seed: number; profile: string | undefined; json: boolean }

function settings(): Settings {
  const { values: v } = parseArgs({
    options: {
      rounds: { type: 'string', default: '5' }, phases: { type: 'string' }, targets: { type: 'string' }, subject: { type: 'string', default: 'dfs' }, size: { type: 'string', default: '1024' },
      files: { type: 'string', default: '10000' }, dir: { type: 'string', default: tmpdir() }, seed: { type: 'string', default: String(Date.now() % 1e9) }, profile: { type: 'string' },
      rest: { type: 'string', default: '90' }, json: { type: 'boolean', default: false }, help: { type: 'boolean', default: false },
    },
  })
  if (v.help) {
    console.log(HELP)
    process.exit(0)
  }
  const count = (name: 'rounds' | 'size' | 'files' | 'rest' | 'seed') => {
    const n = Number(v[name])
    if (!Number.isSafeInteger(n) || n < 1) throw new Error(`--${name} takes a whole number above 0`)
    return n
  }
  return {
    rounds: count('rounds'), phases: v.phases?.split(','), targets: v.targets?.split(',') ?? defaultTargets(), subject: v.subject,
    bigBytes: count('size') * 1024 * 1024, files: count('files'), restSec: count('rest'), dir: v.dir, seed: count('seed'), profile: v.profile, json: v.json,
  }
}

/** Clean pages and unused dentries and inodes go; the caller has synced, so nothing is dirty. */
function dropCaches(): void {
  writeFileSync('/proc/sys/vm/drop_caches', '3')
}

/** Part of the processors' time that other programs take, in a second without work of ours. */
async function busyShare(): Promise<number> {
  const times = () => readFileSync('/proc/stat', 'latin1').split('\n', 1)[0]!.trim().split(/\s+/).slice(1, 9).map(Number)
  const before = times()
  await sleep(1000)
  const spent = times().map((t, i) => t - before[i]!)
  const all = spent.reduce((sum, t) => sum + t, 0)
  return (all - spent[3]! - spent[4]!) / all
}

async function main(): Promise<number> {
  const s = settings()
  for (const signal of ['SIGINT', 'SIGTERM'] as const) process.once(signal, () => { if (!s.targets.some((name) => DFS_TARGETS.includes(name))) process.exit(1) })
  if (process.getuid?.() !== 0) throw new Error('the cold phases drop the kernel\'s caches: run it as root')
  need('git', 'tar', 'cc', 'sqlite3', 'npm')
  const { phases, reported } = phasesFor(s.phases)
  const scratch = mkdtempSync(join(s.dir, 'dfs-bench-'))
  if (s.profile) mkdirSync(s.profile, { recursive: true })
  const targets: Target[] = []
  const values: Record<string, Values> = {}
  const cpuUs: Record<string, Values> = {}
  const cpuSec: Values = {}
  const secondsOf = (meters: CpuMeter[]) => meters.reduce((sum, meter) => sum + meter.seconds, 0)
  const memoryMiB: Record<string, number[]> = {}
  const busy = [await busyShare()]
  /** While others are measured: their time, and the processor time of the idle daemons. */
  const beside = { ms: 0, cpuMs: 0 }
  try {
    for (const name of s.targets) targets.push(await openTarget(name, s.dir, s.profile))
    const rest = () => Promise.all(targets.map((target) => target.rest?.()))
    for (let n = 0; n < s.rounds; n++) {
      const seed = s.seed + n * 1000
      const tar = join(scratch, 'tree.tar')
      writeSourceTar(tar, seed)
      const rounds = targets.map((target, i): Round => ({ dir: join(target.dir, `round-${n}`), seed: seed + i, tar, bigBytes: s.bigBytes, files: s.files }))
      for (const { dir } of rounds) mkdirSync(dir)
      for (const [p, phase] of phases.entries()) {
        if (phase.prepare) {
          for (const round of rounds) await phase.prepare(round)
          await rest()
        }
        const meters = targets.map(({ daemons = [] }) => daemons.map((pid) => new CpuMeter(pid)))
        for (let k = 0; k < targets.length; k++) {
          const i = (k + n + p) % targets.length
          const target = targets[i]!
          await must('sync', [])
          if (phase.cold) dropCaches()
          const measure = () => phase.measure(rounds[i]!)
          const idle = targets.flatMap((t) => (t === target ? [] : t.daemons ?? [])).map((pid) => new CpuMeter(pid))
          const startMs = performance.now()
          const value = s.profile && target.pid && reported.has(phase.id) ? await recordWhile(target.pid, s.profile, `${target.name}-${phase.id}-${n}`, measure) : await measure()
          beside.ms += performance.now() - startMs
          for (const meter of idle) beside.cpuMs += meter.seconds * 1000
          if (!phase.onlyReads) await target.catchUp?.()
          ;((values[phase.id] ??= {})[target.name] ??= []).push(value)
          process.stderr.write(`round ${n + 1}/${s.rounds}  ${phase.id.padEnd(18)} ${target.name.padEnd(10)} ${value.toPrecision(5)} ${phase.unit}\n`)
        }
        if (!phase.onlyReads) await rest()
        for (const [i, { name }] of targets.entries()) (cpuSec[name] ??= [])[n] = (cpuSec[name]![n] ?? 0) + secondsOf(meters[i]!)
        const count = phase.count?.(rounds[0]!)
        for (const [i, { name }] of count ? targets.entries() : []) {
          if (meters[i]!.length > 0) ((cpuUs[phase.id] ??= {})[name] ??= []).push(secondsOf(meters[i]!) * 1e6 / count!)
        }
        if (phase.scatters) for (const target of targets) await target.tidy?.()
      }
      for (const { dir } of rounds) rmSync(dir, { recursive: true, force: true })
      for (const target of targets) await target.tidy?.()
      await rest()
      busy.push(await busyShare())
    }
    await sleep(s.restSec * 1000)
    for (const { name, daemons } of targets) if (daemons) memoryMiB[name] = daemons.map((pid) => Math.round(memoryOf(pid).rss / 2 ** 20))
  } finally {
    for (const target of targets) await target.close()
    rmSync(scratch, { recursive: true, force: true })
  }
  const rows = phases.filter((p) => reported.has(p.id)).map((p) => rowOf(p, values[p.id]!, s.subject))
  const others = Math.round(Math.max(...busy) * 100)
  const besidePercent = Math.round(beside.cpuMs / Math.max(beside.ms, 1) * 100)
  if (s.json) console.log(JSON.stringify({ busyPercent: others, besidePercent, rounds: s.rounds, seed: s.seed, bigBytes: s.bigBytes, files: s.files, subject: s.subject, rows, values, cpuUs, cpuSec, memoryMiB }, null, 2))
  else {
    console.log(`medians of ${s.rounds} rounds; ratio: median of the rounds' ${s.subject} / reference\n\n${table(rows, targets.map((t) => t.name))}`)
    const shown = phases.filter((p) => reported.has(p.id))
    console.log(`\n${comparison(shown, values, targets.map((t) => t.name))}\n\n${cpuTable(shown, cpuUs)}`)
    console.log(`\nseconds of CPU time of all daemons in each round: ${Object.entries(cpuSec).map(([name, all]) => `${name} ${all.map((one) => one.toFixed(0)).join(' and ')}`).join(', ')}`)
    console.log(`\nMiB of memory after ${s.restSec} s of rest: ${Object.entries(memoryMiB).map(([name, sizes]) => `${name} ${sizes.join(' and ')}`).join(', ')}`)
    console.log(`\nother programs took up to ${others} % of the processors${others > 10 ? ': measure on a quiet machine' : ''}`)
    if (besidePercent > 0) console.log(`daemons took ${besidePercent} % of one while other targets were measured`)
    const measured = rows.filter((r) => r.score !== undefined)
    console.log(`\n${measured.filter((r) => r.verdict === 'pass').length} of ${measured.length} bars reached`)
  }
  return 0
}

main().then((code) => { process.exitCode = code }, (e: unknown) => {
  console.error(`bench: ${e instanceof Error ? e.message : String(e)}`)
  process.exitCode = 1
})

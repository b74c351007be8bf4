/**
 * npm run bench -- far: reading content that is on a distant device, beside sshfs. Requires root.
 *
 *   --tasks A,B     of far-tasks.ts, or "all" (default: small,grep,heads,jumps,film)
 *   --targets A,B   sshfs, tcp, hyperswarm, and off, which is tcp with the setting `prefetch off`
 *                   (default: sshfs,tcp,hyperswarm)
 *   --rtt A,B       round-trip times in ms (default: 50,200)
 *   --rounds N      of which the median counts (default: 1)
 *   --json          one object
 *
 * The link carries 100 Mbit/s. Each round of a target gets a new link, and for dfs two new devices. sshfs runs without
 * SSH. UDP, which dfs uses through NATs, suffers more than TCP from busy processors.
 */
import { randomBytes } from 'node:crypto'
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { must, sleep } from '../helpers/run.js'
import { dfsTarget, farLink, sshfsTarget, type Cleanup, type FarLink, type Target } from './far-targets.js'
import { TASKS } from './far-tasks.js'
import { median } from './report.js'

const TARGETS = ['sshfs', 'off', 'tcp', 'hyperswarm']
/** A file of this size is read first, so that congestion control knows the link, as on a connection in use. */
const WARM_UP_BYTES = 16 << 20
/** Less than this in half a second is only keep-alives and receipts. */
const QUIET_BYTES = 4096

interface Result {
  roundTripMs: number
  target: string
  task: string
  seconds: number
  /** On the link in both directions, including what was requested and arrived only after the task. */
  bytes: number
}

const { values } = parseArgs({
  options: {
    tasks: { type: 'string', default: 'small,grep,heads,jumps,film' },
    targets: { type: 'string', default: 'sshfs,tcp,hyperswarm' },
    rtt: { type: 'string', default: '50,200' },
    rounds: { type: 'string', default: '1' },
    json: { type: 'boolean', default: false },
  },
})
const tasks = values.tasks === 'all' ? Object.keys(TASKS) : chosen('--tasks', values.tasks, Object.keys(TASKS))
const targets = chosen('--targets', values.targets, TARGETS)
const roundTrips = values.rtt.split(',').map((text) => positive('--rtt', text))
const rounds = positive('--rounds', values.rounds)

let isInterrupted = false
for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => (isInterrupted = true))

const scratch = mkdtempSync(join(tmpdir(), 'dfs-bench-far-'))
const content = join(scratch, 'content')
const results: Result[] = []
try {
  for (const task of tasks) {
    mkdirSync(join(content, task), { recursive: true })
    await TASKS[task].fill(join(content, task))
  }
  writeFileSync(join(content, 'warm-up'), randomBytes(WARM_UP_BYTES))
  for (const roundTripMs of roundTrips)
    for (let round = 0; round < rounds; round++) for (const target of targets) await runTarget(target, roundTripMs)
} finally {
  rmSync(scratch, { recursive: true, force: true })
}
console.log(values.json ? JSON.stringify({ results }) : roundTrips.map(table).join('\n\n'))

async function runTarget(name: string, roundTripMs: number): Promise<void> {
  const dir = mkdtempSync(join(scratch, 'run-'))
  const cleanup: Cleanup = [() => rmSync(dir, { recursive: true, force: true })]
  try {
    const link = await farLink(roundTripMs, cleanup)
    const transport = name === 'hyperswarm' ? name : 'tcp'
    const target = await (name === 'sshfs'
      ? sshfsTarget(link, content, dir, cleanup)
      : dfsTarget(link, content, dir, cleanup, { transport, prefetch: name !== 'off' }))
    await measure(link, target, '', 'cat warm-up', dir)
    for (const task of tasks) {
      if (isInterrupted) throw new Error('interrupted')
      if (name === 'sshfs' && TASKS[task].isDfsOnly) continue
      const result = {
        roundTripMs,
        target: name,
        task,
        ...(await measure(link, target, task, TASKS[task].script, dir)),
      }
      results.push(result)
      console.error(`${roundTripMs} ms, ${name}, ${task}: ${cell([result])}`)
    }
  } finally {
    for (const step of cleanup.reverse()) await step()
  }
}

async function measure(
  link: FarLink,
  target: Target,
  task: string,
  script: string,
  dir: string,
): Promise<Pick<Result, 'seconds' | 'bytes'>> {
  const before = await bytesOnceQuiet(link)
  const env = { ...process.env, ...target.env, OUT: mkdtempSync(join(dir, 'out-')), TASK: `/${task}` }
  // The shell takes the time, so that its own start does not count.
  const timed = `cd "$1"; start=$EPOCHREALTIME; { ${script}; } >/dev/null || exit; echo $start $EPOCHREALTIME`
  const [command, ...args] = [...link.lan.prefix('far'), 'bash', '-ec', timed, 'bash', join(target.dir, task)]
  const output = await must(command, args, { env: { ...env, LC_ALL: 'C' }, timeoutMs: 3_600_000 })
  const [start, end] = output.split(' ').map(Number)
  return { seconds: end - start, bytes: (await bytesOnceQuiet(link)) - before }
}

async function bytesOnceQuiet(link: FarLink): Promise<number> {
  for (let last = -Infinity; ; await sleep(500)) {
    const bytes = await link.bytes()
    if (bytes - last < QUIET_BYTES) return bytes
    last = bytes
  }
}

function table(roundTripMs: number): string {
  const of = (task: string, target: string): Result[] =>
    results.filter((r) => r.roundTripMs === roundTripMs && r.task === task && r.target === target)
  const rows = [
    [`${roundTripMs} ms`, ...targets],
    ['---', ...targets.map(() => '---')],
    ...tasks.map((task) => [TASKS[task].title, ...targets.map((target) => cell(of(task, target)))]),
  ]
  return rows.map((row) => `| ${row.join(' | ')} |`).join('\n')
}

function cell(runs: Result[]): string {
  if (runs.length === 0) return '-'
  const seconds = median(runs.map((r) => r.seconds))
  const megabytes = median(runs.map((r) => r.bytes)) / 1e6
  return `${seconds.toFixed(seconds < 1 ? 2 : 1)} s, ${megabytes < 1 ? `${Math.round(megabytes * 1000)} kB` : `${megabytes.toFixed(1)} MB`}`
}

function chosen(option: string, text: string, known: string[]): string[] {
  const names = text.split(',')
  const unknown = names.find((name) => !known.includes(name))
  if (unknown !== undefined) throw new Error(`${option} expects some of ${known.join(',')}, not "${unknown}"`)
  return names
}

function positive(option: string, text: string): number {
  if (!/^[1-9]\d*$/.test(text)) throw new Error(`${option} expects a positive whole number, not "${text}"`)
  return Number(text)
}

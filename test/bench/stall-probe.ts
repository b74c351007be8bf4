/**
 * Runs a mix of typical file operations on a mount and times each call, including calls that have not returned yet.
 * `npm run bench -- stalls` starts it as a separate process and queries it with messages.
 */
import { mkdirSync } from 'node:fs'
import { open, readdir, readFile, rename, rm, stat, writeFile } from 'node:fs/promises'
import { join } from 'node:path'

/** The longest duration of each call since the last query, in milliseconds, longest first. */
export type Longest = [call: string, ms: number][]

const PAUSE_MS = 5
const [dir, some] = process.argv.slice(2) as [string, string]
const own = join(dir, 'probe')
let longest = new Map<string, number>()
const waiting = new Map<string, number>()

function took(call: string, since: number): void {
  longest.set(call, Math.max(longest.get(call) ?? 0, performance.now() - since))
}

async function timed<T>(call: string, work: () => Promise<T>): Promise<T> {
  const start = performance.now()
  waiting.set(call, start)
  try {
    return await work()
  } finally {
    waiting.delete(call)
    took(call, start)
  }
}

/** Repeats `step` forever. An error ends the probe, and with it the benchmark. */
async function repeat(step: (i: number) => Promise<void>): Promise<void> {
  for (let i = 0; ; i++) {
    await step(i)
    await new Promise((resolve) => setTimeout(resolve, PAUSE_MS))
  }
}

mkdirSync(own, { recursive: true })
const log = await open(join(own, 'log'), 'a')
const names = await readdir(some)
void repeat(async (i) => {
  await timed('stat', () => stat(join(own, `no-such-${i}`)).catch(() => undefined))
})
void repeat(async (i) => {
  await timed('write', () => log.write(`line ${i}\n`))
})
void repeat(async (i) => {
  const path = join(own, `new-${i % 100}`)
  await timed('create', () => writeFile(`${path}.part`, `new ${i}\n`))
  await timed('rename', () => rename(`${path}.part`, path))
  if (i % 100 === 99) for (let k = 0; k < 50; k++) await timed('unlink', () => rm(join(own, `new-${k}`)))
})
void repeat(async () => {
  await log.write('kept\n')
  await timed('fsync', () => log.sync())
})
void repeat(async (i) => {
  await timed('read', () => readFile(join(some, names[(i * 7919) % names.length])).catch(() => undefined))
})

process.on('message', () => {
  for (const [call, since] of waiting) took(call, since)
  process.send!([...longest].sort((a, b) => b[1] - a[1]) satisfies Longest)
  longest = new Map()
})
process.on('disconnect', () => process.exit(0))
process.send!('ready')

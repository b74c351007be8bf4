/** The recorded cost of each test file. `npm run test:full -- --record` rewrites it; with words, only for their files. */
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'

export const SOURCES = fileURLToPath(new URL('../../test', import.meta.url))
const RECORD = `${SOURCES}/times.json`

/** In seconds. `cpu` includes the processes that the file starts. */
export interface Time {
  wall: number
  cpu: number
}

export function recordedTimes(): Record<string, Time | undefined> {
  return JSON.parse(readFileSync(RECORD, 'utf8')) as Record<string, Time>
}

/** Adds to the record, and removes the files that no longer exist. */
export function recordTimes(times: Record<string, Time>): void {
  const lines = Object.entries({ ...recordedTimes(), ...times })
    .filter(([file]) => existsSync(`${SOURCES}/${file}.test.ts`))
    .map(
      ([file, time]) => `  "${file}": { "wall": ${Math.ceil(time!.wall)}, "cpu": ${Math.ceil(time!.cpu * 10) / 10} }`,
    )
  writeFileSync(RECORD, `{\n${lines.sort().join(',\n')}\n}\n`)
}

/** A file is reported if it needs this many times its recorded CPU time, plus the allowance. */
const SLOWER_TIMES = 1.3
/** The first file of a process also pays for loading the code. */
const ALLOWANCE_SECONDS = 2
/** With fewer files than this, a slower machine cannot be told from slower tests. */
const FILES_FOR_PACE = 20

/**
 * The lines that end a run: the files that exceed their recorded CPU time, and the total. On a machine that is slower
 * than the one that made the record, the recorded times are scaled by the median file.
 */
export function compareTimes(measured: Record<string, Time>, recorded = recordedTimes()): string[] {
  const files = Object.entries(measured).map(([file, { cpu }]) => ({ file, cpu, usual: recorded[file]?.cpu ?? 0 }))
  const ratios = files.flatMap(({ cpu, usual }) => (usual >= ALLOWANCE_SECONDS ? [cpu / usual] : []))
  const pace = ratios.length < FILES_FOR_PACE ? 1 : Math.max(1, ratios.sort((a, b) => a - b)[ratios.length >> 1])
  const slower = files
    .filter(({ cpu, usual }) => cpu > usual * pace * SLOWER_TIMES + ALLOWANCE_SECONDS)
    .sort((a, b) => b.cpu - b.usual - (a.cpu - a.usual))
    .map(({ file, cpu, usual }) => `slow ${file}: ${cpu.toFixed(1)} s of CPU time, recorded with ${usual} s`)
  const minutes = (kind: 'cpu' | 'usual'): string => (files.reduce((sum, one) => sum + one[kind], 0) / 60).toFixed(1)
  return [...slower, `${minutes('cpu')} minutes of CPU time, recorded with ${minutes('usual')}`]
}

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

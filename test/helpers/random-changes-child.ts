/** Makes random changes in a folder: `random-changes-child.js FOLDER SEED COUNT`. Calls that fail are skipped. */
import * as fs from 'node:fs'
import { constants } from 'node:os'
import { setTimeout as sleep } from 'node:timers/promises'

const [top, seed, count] = process.argv.slice(2)
let state = Number(seed) * 7919 + 1
const below = (limit: number): number => (state = (state * 48_271) % 2_147_483_647) % limit
const parent = (): string => [top, ...Array.from({ length: below(3) }, () => `d${below(3)}`)].join('/')
const file = (): string => `${parent()}/f${below(4)}`
const folder = (): string => `${parent()}/d${below(3)}`
const text = (): string => `${seed} ${below(1e6)}\n`

function save(): void {
  const path = file()
  fs.writeFileSync(`${path}.tmp`, text())
  fs.renameSync(`${path}.tmp`, path)
}

function swap(pick: () => string): void {
  const [a, b] = [pick(), pick()]
  fs.renameSync(a, `${top}/aside${seed}`)
  try {
    fs.renameSync(b, a)
  } finally {
    fs.renameSync(`${top}/aside${seed}`, b)
  }
}

const CHANGES: (() => void)[] = [
  () => fs.writeFileSync(file(), text()),
  () => fs.writeFileSync(file(), text()),
  () => fs.appendFileSync(file(), text()),
  () => fs.chmodSync(file(), [0o600, 0o644, 0o755][below(3)]),
  () => fs.renameSync(file(), file()),
  () => fs.unlinkSync(file()),
  () => fs.mkdirSync(folder()),
  () => fs.mkdirSync(folder()),
  () => fs.renameSync(folder(), folder()),
  () => fs.rmdirSync(folder()),
  () => below(4) === 0 && fs.rmSync(folder(), { recursive: true }),
  () => fs.symlinkSync('nowhere', `${parent()}/link`),
  () => swap(below(2) ? file : folder),
  save,
]

for (let i = 0; i < Number(count); i++) {
  try {
    CHANGES[below(CHANGES.length)]()
  } catch (error) {
    const { code, errno } = error as { code: string; errno: number }
    // Another device has just moved a folder on the path (mount/moved-directories.ts). Node has no code for this error.
    if (errno === -constants.errno.ESTALE) continue
    if (!['ENOENT', 'EEXIST', 'ENOTEMPTY', 'EINVAL', 'ENOTDIR', 'EISDIR'].includes(code)) throw error
  }
  // Some changes travel alone, and others in batches.
  if (below(10) === 0) await sleep(below(20))
}

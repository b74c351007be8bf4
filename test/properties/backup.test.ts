/** After random changes, runs, prunes, failures and repaired damage, every kept set restores the drive of its time. */
import type { Assert } from 'brittle'
import { rmSync } from 'node:fs'
import type { Drive } from '../../lib/drive.js'
import { BackendError } from '../../lib/store/backends/backend.js'
import {
  backedUpDrive,
  beforeChanges,
  DAY_MS,
  describe,
  flipByte,
  makeFinal,
  restoredTree,
  writeMany,
  type BackedUp,
} from '../helpers/backups.js'
import { fixKey } from '../helpers/fixed-key.js'
import { setKnobs } from '../helpers/knobs.js'
import { longTest } from '../helpers/long-test.js'
import { seeded } from '../sim/network.js'

const SEEDS = 4
const ROUNDS = 12
const FILES = 40

/** Returns a whole number below `limit`. */
type Draw = (limit: number) => number

async function change(drive: Drive, draw: Draw, randomBytes: (bytes: number) => Buffer): Promise<void> {
  const path = (): string => `/many/${draw(2 * FILES)}`
  const changes = [
    () => drive.fs.writeFile(path(), randomBytes(draw(20_000))),
    () => drive.fs.appendFile(path(), randomBytes(draw(100))),
    () => drive.rm(path()),
    () => drive.fs.rename(path(), path()),
    () => drive.link(path(), path()),
    () => drive.chmod(path(), 0o600 + draw(0o100)),
    () => drive.setXattr(path(), Buffer.from('user.note'), randomBytes(draw(3000))),
    () => drive.symlink('many', `/link-${draw(FILES)}`),
    () => drive.gc(undefined, { keepHistory: false }),
  ]
  await changes[draw(changes.length)]().catch((error: NodeJS.ErrnoException) => {
    if (error.code !== 'ENOENT' && error.code !== 'EEXIST') throw error
  })
}

/** Lets the target refuse all changes from some request on. */
async function failRun(t: Assert, { drive }: BackedUp, requests: number): Promise<void> {
  const end = beforeChanges(t, () => requests-- <= 0 && Promise.reject(new BackendError('denied', 'access denied')))
  await drive.runBackup('usb').catch((error: NodeJS.ErrnoException) => t.is(error.code, 'EACCES'))
  end()
}

/** Returns the ids of the sets that the next run cannot repair, because the drive no longer has their rows. */
async function damageAndRepair({ drive, target }: BackedUp, draw: Draw): Promise<string[]> {
  const objects = [...target.objects('parts'), ...target.objects('lists')]
  const path = objects[draw(objects.length)]
  if (draw(2) === 0) rmSync(path)
  else flipByte(path, 30)
  await drive.checkBackup('usb', { data: true })
  await drive.runBackup('usb')
  const { sets } = await drive.checkBackup('usb', { data: true })
  return sets.slice(0, -1).flatMap(({ id, isDamaged }) => (isDamaged ? id : []))
}

for (let seed = 1; seed <= SEEDS; seed++)
  longTest(`every kept set restores the drive of its time, seed ${seed}`, { timeout: 300_000 }, async (t) => {
    const random = seeded(seed)
    const draw: Draw = (limit) => Math.floor(random() * limit)
    const randomBytes = fixKey(t, seed)
    setKnobs(t, { 'part-rows.PART_BYTES': 1024 + draw(2048), 'part-writer.LIST_BYTES': 128 + draw(512) })
    const world = await backedUpDrive(t, { keepDaily: 1 + draw(3), keepWeekly: 0, keepMonthly: 0 })
    const { drive, key, clock, target } = world
    await writeMany(drive, '/many', FILES)
    const trees = new Map<string, string>()
    const lost = new Set<string>()
    for (let round = 0; round < ROUNDS; round++) {
      for (let count = draw(12); count > 0; count--) await change(drive, draw, randomBytes)
      if (draw(3) > 0) await makeFinal(drive)
      clock.advance((draw(5) * DAY_MS) / 2)
      if (draw(3) === 0) await failRun(t, world, draw(20))
      await drive.runBackup('usb')
      if (draw(4) === 0) for (const id of await damageAndRepair(world, draw)) lost.add(id)
      const tree = await describe(drive)
      const { sets } = await drive.backupSets('usb')
      for (const { id } of sets) trees.getOrInsert(id, tree)
      t.is(trees.get(sets.at(-1)!.id), tree)
      for (const { id } of sets.filter((set) => !lost.has(set.id)))
        t.is(await restoredTree(t, key, { address: target.address, setId: id }), trees.get(id), `round ${round}`)
    }
  })

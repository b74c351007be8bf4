/** Sets share the unchanged parts of their metadata, and never build on a part that is damaged, forged or about to go. */
import test, { type Assert } from 'brittle'
import { cpSync, existsSync, readFileSync, renameSync, rmSync, truncateSync } from 'node:fs'
import { basename, join } from 'node:path'
import type { AddBackupOptions } from '../../lib/api/backups.js'
import { digestIn, newSharedName, type Inventory } from '../../lib/backup/layout.js'
import { PartReader } from '../../lib/backup/part-reader.js'
import { PartWriter } from '../../lib/backup/part-writer.js'
import { readSetHead, writeSetHead } from '../../lib/backup/set.js'
import { spotCheck } from '../../lib/backup/spot-check.js'
import { Target } from '../../lib/backup/target.js'
import { ArchivedError, BackendError } from '../../lib/store/backends/backend.js'
import { FolderBackend } from '../../lib/store/backends/folder.js'
import {
  backedUpDrive,
  beforeChanges,
  DAY_MS,
  describe,
  flipByte,
  FolderTarget,
  makeFinal,
  restored,
  restoredTree,
  useSmallParts,
  writeMany,
  type BackedUp,
} from '../helpers/backups.js'
import { setKnobs } from '../helpers/knobs.js'
import { longTest } from '../helpers/long-test.js'
import { codeOf, scratchDir } from '../helpers/scratch.js'

const KEEP_ONE = { keepDaily: 1, keepWeekly: 0, keepMonthly: 0 }

/** A drive whose first set has about twenty parts. */
async function withParts(t: Assert, options?: Partial<AddBackupOptions>): Promise<BackedUp> {
  useSmallParts(t)
  const world = await backedUpDrive(t, options)
  await writeMany(world.drive, '/many', 60)
  await world.drive.runBackup('usb')
  return world
}

/** Adds a file, and writes a set `days` later. */
async function runAfter({ drive, clock }: BackedUp, days: number): Promise<void> {
  clock.advance(days * DAY_MS)
  await drive.fs.writeFile(`/file-${clock.nowMs()}`, 'new')
  await makeFinal(drive)
  await drive.runBackup('usb')
}

function opened<T>(t: Assert, world: BackedUp, work: (target: Target, inventory: Inventory) => Promise<T>): Promise<T> {
  const { signal } = new AbortController()
  const options = { address: world.target.address, credentials: {}, keys: world.drive.keys, signal }
  return Target.use({ ...options, scratchDir: scratchDir(t) }, async (target) => work(target, await target.list()))
}

/** The paths of the shared parts of the newest set. The first ones have old inodes, which new files do not change. */
function newestParts(t: Assert, world: BackedUp): Promise<string[]> {
  return opened(t, world, async (target, inventory) => {
    const head = await readSetHead(target, inventory.sets.at(-1)!, world.drive.keys.driveId)
    const { parts } = await new PartReader(target, inventory).objectsOf(head!)
    return parts.slice(0, -1).map(({ name }) => join(world.target.dir, target.prefix, name))
  })
}

async function isIntact(t: Assert, { drive, key, target }: BackedUp): Promise<void> {
  const { copy, damagedSets } = await restored(t, key, { address: target.address })
  t.alike([await describe(copy), damagedSets], [await describe(drive), []])
  await copy.close()
}

/** The bytes that the first run writes, and the median of those that three runs write after one new file each. */
async function writtenBytes(t: Assert, files: number): Promise<{ first: number; next: number }> {
  const { drive } = await backedUpDrive(t)
  await writeMany(drive, '/many', files)
  const first = (await drive.runBackup('usb')).writtenBytes
  const next: number[] = []
  for (const name of ['a', 'b', 'c']) {
    await drive.fs.writeFile(`/many/${name}`, name)
    await makeFinal(drive)
    next.push((await drive.runBackup('usb')).writtenBytes)
  }
  return { first, next: next.sort((a, b) => a - b)[1] }
}

test('a run after one new file writes a small share of the metadata', async (t) => {
  useSmallParts(t)
  const { first, next } = await writtenBytes(t, 400)
  t.ok(next < first / 3, `${next} of ${first} bytes`)
})

longTest('a run after one new file writes less than 2 MB for 50,000 files', { timeout: 300_000 }, async (t) => {
  const { first, next } = await writtenBytes(t, 50_000)
  t.ok(first > 15e6 && next < 2e6, `${next} of ${first} bytes`)
})

longTest('a new pack changes little of the head and the lists of 20,000 packs', async (t) => {
  const world = await backedUpDrive(t)
  const packs = Array.from({ length: 20_000 }, (_, i) => ({ name: `packs/00/${`${i}`.padStart(24, '0')}`, bytes: i }))
  const store = (objects: typeof packs): Promise<number> =>
    opened(t, world, async (target, inventory) => {
      const packItems = await new PartWriter({ target, inventory, setNumber: 1, damaged: new Set() }).storeLists(
        objects,
      )
      const head = { fingerprint: Buffer.alloc(32), signed: Buffer.alloc(0), partItems: [], packItems }
      await writeSetHead(target, `${objects.length}`, head)
      t.alike((await new PartReader(target, await target.list()).objectsOf(head)).packs, objects)
      return target.writtenBytes
    })
  const [first, next] = [await store(packs.slice(1)), await store(packs)]
  t.ok(next < first / 8, `${next} of ${first} bytes`)
})

const DAMAGE: Record<string, (path: string) => void> = {
  missing: (path) => rmSync(path),
  truncated: (path) => truncateSync(path, 50),
  flipped: (path) => flipByte(path, 50),
}

for (const kind of ['parts', 'lists'])
  for (const [how, damage] of Object.entries(DAMAGE)) {
    const declare = kind === 'parts' && how === 'flipped' ? test : longTest
    declare(`the next run replaces ${how} ${kind}, which repairs the older set too`, async (t) => {
      const world = await withParts(t)
      const { drive, key, target } = world
      const hit = target.objects(kind).slice(0, 2)
      hit.forEach(damage)
      t.is(await codeOf(() => restored(t, key, { address: target.address })), 'CONTENT_LOST')
      rmSync(join(hit[0], '../../../damaged'), { recursive: true })
      // A run reads the lists, and sees the sizes of the parts.
      if (kind === 'parts' && how === 'flipped') {
        const { problems, sets } = await drive.checkBackup('usb', { data: true })
        t.alike(problems.map(({ object }) => join(target.dir, object)).sort(), hit.toSorted())
        t.ok(sets[0].isDamaged)
      }
      t.absent((await drive.runBackup('usb')).isUnchanged)
      await isIntact(t, world)
      const { problems, repaired = [], sets } = await drive.checkBackup('usb', { data: true })
      t.alike([problems, repaired.length, sets.map(({ isDamaged }) => isDamaged)], [[], hit.length, [false, false]])
      t.is(await restoredTree(t, key, { address: target.address, setId: sets[0].id }), await describe(drive))
    })
  }

longTest(
  'a check names every set that has lost a shared part, and the weekly check finds all such parts',
  async (t) => {
    const world = await withParts(t)
    await runAfter(world, 0)
    const hit = (await newestParts(t, world)).slice(1, 3)
    for (const path of hit) flipByte(path, 50)
    const { damaged } = await opened(t, world, (target, inventory) =>
      spotCheck(new PartReader(target, inventory), world.drive.keys, inventory.sets.at(-1)!, ''),
    )
    t.alike(damaged.map((name) => basename(name)).sort(), hit.map((path) => basename(path)).sort())
    const { sets, problems } = await world.drive.checkBackup('usb', { data: true })
    t.alike([problems.length, sets.map(({ isDamaged }) => isDamaged)], [2, [true, true]])
  },
)

longTest('a check reads a shared part only once for all sets', async (t) => {
  const world = await withParts(t)
  await writeMany(world.drive, '/more', 500)
  for (let run = 0; run < 6; run++) await runAfter(world, 0)
  const { readBytes } = await world.drive.checkBackup('usb', { data: true })
  // The newest set is read again to find its files.
  t.ok(readBytes < 2.5 * world.target.bytes, `${readBytes} of ${world.target.bytes} bytes`)
})

longTest('a run does not reuse a damaged part', async (t) => {
  const world = await withParts(t)
  flipByte((await newestParts(t, world))[1], 50)
  await runAfter(world, 0)
  await isIntact(t, world)
})

longTest('a run fails if a part that it reuses disappears meanwhile', async (t) => {
  const world = await withParts(t)
  const [, part] = await newestParts(t, world)
  const end = beforeChanges(t, (_kind, name) => name.includes('/metadata/') && rmSync(part, { force: true }))
  await t.exception(runAfter(world, 0), /data was removed/)
  end()
  await runAfter(world, 0)
  await isIntact(t, world)
})

longTest('a new set does not depend on archived parts', async (t) => {
  const world = await withParts(t)
  const archived = [...world.target.objects('parts'), ...world.target.objects('packs')]
  const own = Object.getOwnPropertyDescriptor(FolderBackend.prototype, 'read')!
  t.teardown(() => void Object.defineProperty(FolderBackend.prototype, 'read', own), { force: true })
  FolderBackend.prototype.read = function (name, ...rest): Promise<Buffer> {
    if (archived.some((path) => path.endsWith(name))) return Promise.reject(new ArchivedError('archived'))
    return (own.value as FolderBackend['read']).call(this, name, ...rest)
  }
  await runAfter(world, 0)
  await isIntact(t, world)
})

longTest('the parts of an interrupted run are reused, but only after they have been read', async (t) => {
  useSmallParts(t)
  const world = await backedUpDrive(t)
  const { drive, target } = world
  await writeMany(drive, '/many', 60)
  const denied = new BackendError('denied', 'access denied')
  const end = beforeChanges(t, (_kind, name) => name.includes('/metadata/') && Promise.reject(denied))
  t.is(await codeOf(() => drive.runBackup('usb')), 'EACCES')
  end()
  const left = target.objects('parts')
  flipByte(left[0], 50)
  await drive.runBackup('usb')
  t.is(target.objects('parts').length, left.length + 1)
  await isIntact(t, world)
})

longTest('a holder of the read-only key can neither change a part, nor choose other parts for a set', async (t) => {
  const world = await withParts(t)
  const { drive, key, target: folder } = world
  const restore = (): Promise<unknown> => restored(t, key, { address: folder.address })
  await opened(t, world, async (target, inventory) => {
    const [set] = inventory.sets
    const head = (await readSetHead(target, set, drive.keys.driveId))!
    const { parts } = await new PartReader(target, inventory).objectsOf(head)
    const forged = (await target.readRecord(parts[1]))!
    forged[forged.length - 1] ^= 1
    const added = await target.putRecord(newSharedName('parts', 1, target.digestOf(forged)), forged)
    for (const partItems of [parts.with(1, added), parts.toSpliced(1, 1), [parts[1], parts[0], ...parts.slice(2)]]) {
      await writeSetHead(target, set.id, { ...head, partItems })
      await t.exception(restore(), /not what the device that wrote it has signed/)
    }
    await writeSetHead(target, set.id, head)
    await target.putRecord(parts[1].name, forged)
    t.is(await codeOf(restore), 'CONTENT_LOST')
    const { problems } = await drive.checkBackup('usb', { data: true })
    t.alike(problems, [{ object: target.prefix + parts[1].name, problem: 'damaged' }])
  })
})

longTest('after a removal, a set shares nothing with the earlier ones, and is sealed with the new keys', async (t) => {
  const world = await withParts(t)
  const { drive, target } = world
  const before = new Set(target.objects())
  const digests = new Set(target.objects('parts').map(digestIn))
  await drive.removeDevice(drive.keys.driveName)
  const key = await drive.key('full')
  await runAfter(world, 0)
  const parts = await newestParts(t, world)
  t.absent(parts.some((path) => digests.has(digestIn(path))))
  const { id } = drive.keys.epochs.current
  const lists = target.objects('lists').filter((path) => !before.has(path))
  t.ok([...parts, ...lists].every((path) => readFileSync(path).subarray(0, id.length).equals(id)))
  await isIntact(t, { ...world, key })
})

longTest(
  'pruning removes the parts that only expired sets use, and keeps the copy that a set depends on',
  async (t) => {
    const world = await withParts(t, { keepAll: true })
    const { drive, key, target } = world
    const { address } = target
    const [tree, [first]] = [await describe(drive), (await drive.backupSets('usb')).sets]
    rmSync((await newestParts(t, world))[1])
    await drive.runBackup('usb')
    await drive.rm('/many', { recursive: true })
    await drive.gc(undefined, { keepHistory: false })
    await runAfter(world, 2)
    // Only the first set needs the copy now.
    rmSync(target.objects('sets')[1])
    rmSync(target.objects('metadata')[1])
    await drive.addBackup('usb', { address, ...KEEP_ONE, keepDaily: 30 })
    for (let run = 0; run < 2; run++) await runAfter(world, 2)
    t.is(await restoredTree(t, key, { address, setId: first.id }), tree)

    await drive.addBackup('usb', { address, ...KEEP_ONE })
    await runAfter(world, 2)
    world.clock.advance(2 * DAY_MS)
    await drive.runBackup('usb')
    t.alike(target.objects('parts').sort(), (await newestParts(t, world)).sort())
  },
)

longTest('pruning keeps the parts of a list that cannot be read', async (t) => {
  const world = await withParts(t, { keepDaily: 30 })
  const { drive, key, target } = world
  const [tree, [first]] = [await describe(drive), (await drive.backupSets('usb')).sets]
  const lists = target.objects('lists')
  await drive.rm('/many', { recursive: true })
  await drive.gc(undefined, { keepHistory: false })
  for (const path of lists) flipByte(path, 50)
  for (let run = 0; run < 3; run++) await runAfter(world, 2)
  for (const path of lists) flipByte(path, 50)
  t.is(await restoredTree(t, key, { address: target.address, setId: first.id }), tree)
})

longTest('a restore finds the packs of a list that is lost', async (t) => {
  setKnobs(t, { 'part-writer.LIST_BYTES': 128, 'pack.PACK_CHUNKS': 1 })
  const world = await backedUpDrive(t)
  for (let i = 0; i < 20; i++) await world.drive.fs.writeFile(`/${i}`, Buffer.alloc(20_000, i))
  await world.drive.runBackup('usb')
  const [list] = world.target.objects('lists')
  rmSync(list)
  await isIntact(t, world)
  const { problems, paths } = await world.drive.checkBackup('usb', { data: true })
  t.alike([problems.map(({ object }) => join(world.target.dir, object)), paths], [[list], []])
})

longTest(
  'after a kill at any request, all sets restore, and the next runs succeed',
  { timeout: 600_000 },
  async (t) => {
    const world = await withParts(t, KEEP_ONE)
    const { drive, key, target } = world
    await runAfter(world, 2)
    const former = await describe(drive)
    const killed: FolderTarget[] = []
    const requests = new Set<string>()
    const end = beforeChanges(t, (kind, name) => {
      requests.add(`${kind} ${name.split('/')[1]}`)
      killed.push(new FolderTarget(t))
      // Other requests are running, and their files come and go.
      const filter = (path: string): boolean => !path.endsWith('.part') && existsSync(path)
      for (let isCopied = false; !isCopied;) {
        try {
          cpSync(target.dir, killed.at(-1)!.dir, { recursive: true, filter })
          isCopied = true
        } catch (error) {
          if ((error as NodeJS.ErrnoException).code !== 'ENOENT') throw error
        }
      }
    })
    await runAfter(world, 2)
    end()
    const latest = await describe(drive)
    t.ok(['put parts', 'put lists', 'remove parts', 'remove lists'].every((request) => requests.has(request)))

    for (const { address, dir } of killed) {
      t.ok([former, latest].includes(await restoredTree(t, key, { address })))
      rmSync(target.dir, { recursive: true })
      renameSync(dir, target.dir)
      await drive.addBackup('usb', { address: target.address, ...KEEP_ONE })
      await drive.runBackup('usb')
      world.clock.advance(2 * DAY_MS)
      await drive.runBackup('usb')
      t.alike((await drive.checkBackup('usb', { data: true })).problems, [])
    }
  },
)

/** A backup keeps working, and tells the truth, when its target gains, loses or archives objects, or fills up. */
import test, { type Assert } from 'brittle'
import { renameSync, rmSync, writeFileSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'
import type { Drive } from '../../lib/drive.js'
import { ArchivedError, BackendError } from '../../lib/store/backends/backend.js'
import { FolderBackend } from '../../lib/store/backends/folder.js'
import { retrying } from '../../lib/store/backends/retry.js'
import {
  backedUpDrive,
  DAY_MS,
  describe,
  flipByte,
  restored,
  restoredTree,
  writeRandom,
  type BackedUp,
} from '../helpers/backups.js'
import { sleep } from '../helpers/run.js'
import { codeOf } from '../helpers/scratch.js'

const KEEP_ONE = { keepDaily: 1, keepWeekly: 0, keepMonthly: 0 }

/** Writes a set for each step of the clock, in days. */
async function runAfter({ drive, clock }: BackedUp, ...steps: number[]) {
  const sets = []
  for (const days of steps) {
    clock.advance(days * DAY_MS)
    await writeRandom(drive, '/file', 100_000)
    await drive.sync()
    sets.push((await drive.runBackup('usb')).set)
  }
  return sets
}

async function findings(drive: Drive): Promise<string[]> {
  const verdict = (await drive.status()).verdict!
  return [verdict, ...verdict.others].filter(({ code }) => code === 'backup').map(({ title }) => title)
}

/** Makes a method of folder targets throw whatever `errorOf` returns. */
function refuse(t: Assert, method: 'read' | 'putBytes', errorOf: (name: string) => Error | false): void {
  const { prototype } = FolderBackend
  const own = Reflect.get(prototype, method)
  Reflect.set(prototype, method, function (this: FolderBackend, name: string, ...rest: unknown[]): unknown {
    const error = errorOf(name)
    return error ? Promise.reject(error) : (Reflect.apply(own, this, [name, ...rest]) as unknown)
  })
  t.teardown(() => Reflect.set(prototype, method, own), { force: true })
}

test('objects that are only named like sets are not listed or restored, and displace nothing', async (t) => {
  const world = await backedUpDrive(t, { ...KEEP_ONE, keepDaily: 3 })
  const { drive, key, target } = world
  const sets = await runAfter(world, 2, 2)
  for (const path of target.objects('sets'))
    writeFileSync(join(dirname(path), `99999999${basename(path).slice(8)}`), 'x')
  sets.push(...(await runAfter(world, 2)))
  t.alike((await drive.backupSets('usb')).sets, sets)
  const { set, damagedSets } = await restored(t, key, { address: target.address })
  t.alike([set, damagedSets], [sets[2], []])
})

test('a set that disappears is a finding until a check has reported it, but a second disk is none', async (t) => {
  const world = await backedUpDrive(t)
  const { drive, target } = world
  await runAfter(world, 0, 2)
  renameSync(target.dir, `${target.dir}-first`)
  await drive.addBackup('usb', { address: target.address })
  await runAfter(world, 2)
  t.alike(await findings(drive), [])
  rmSync(target.dir, { recursive: true })
  renameSync(`${target.dir}-first`, target.dir)
  const head = target.objects('sets')[1]
  rmSync(head)
  await runAfter(world, 2, 2)
  t.alike(await findings(drive), ['Backup damaged'])
  const { problems } = await drive.checkBackup('usb')
  t.alike(problems, [{ object: head.slice(target.dir.length + 1), problem: 'missing' }])
  await drive.runBackup('usb')
  t.alike([await findings(drive), (await drive.checkBackup('usb')).problems], [[], []])
})

test('a set from a clock that was behind hides no other, and each can be restored by its id', async (t) => {
  const world = await backedUpDrive(t, { keepAll: true })
  const { address } = world.target
  const [right, wrong] = await runAfter(world, 0, -100)
  t.alike((await restored(t, world.key, { address, atMs: right.timeMs })).set, right)
  t.alike((await restored(t, world.key, { address, setId: wrong.id })).set, wrong)
  t.is(await codeOf(() => restored(t, world.key, { address, setId: '1' })), 'ENOENT')
})

test('an incomplete set has all other files, and never displaces the last complete one', async (t) => {
  const world = await backedUpDrive(t, KEEP_ONE)
  const { drive, key, clock, target } = world
  const [complete] = await runAfter(world, 0)
  await writeRandom(drive, '/secret name', 100_000)
  await drive.gc(undefined, { keepHistory: false })
  const { seg, off } = drive.chunks.get(drive.tree.rows.allExtents((await drive.stat('/secret name')).ino)[0].chunk)!
  flipByte(drive.store.pathOf(seg), off)
  for (const text of ['draft', 'thesis']) {
    clock.advance(3 * DAY_MS)
    await drive.fs.writeFile('/thesis', text)
    await t.exception(drive.runBackup('usb'), /cannot back up \/secret name.*everything else was saved/)
  }
  const { copy, set, completeSet, lost } = await restored(t, key, { address: target.address })
  t.alike((await drive.backupSets('usb')).sets, [complete, set])
  t.alike([set.isIncomplete, completeSet, lost.paths], [true, complete, ['/secret name']])
  t.is(await copy.fs.readFile('/thesis', 'utf8'), 'thesis')
  t.alike((await drive.checkBackup('usb', { data: true })).problems, [])
  t.alike(await findings(drive), ['Backup incomplete'])
  t.absent(drive.db.getMeta('backups')!.includes('secret'))
  await drive.rm('/secret name')
  await runAfter(world, 3)
  t.alike([await findings(drive), target.objects('sets').length], [[], 1])
})

test('keeping fewer sets frees a full target at once', async (t) => {
  const world = await backedUpDrive(t)
  const { drive, key, target } = world
  await runAfter(world, 2, 2, 2)
  refuse(
    t,
    'putBytes',
    (name) => name.includes('/packs/') && target.bytes > 300_000 && new BackendError('full', 'full'),
  )
  t.is(await codeOf(() => runAfter(world, 2)), 'ENOSPC')
  t.alike(await findings(drive), ['Backup failed'])
  await drive.addBackup('usb', { address: target.address, ...KEEP_ONE })
  await drive.runBackup('usb')
  t.is(await restoredTree(t, key, { address: target.address }), await describe(drive))
})

test('a new set does not depend on archived packs', async (t) => {
  const world = await backedUpDrive(t)
  const { drive, key, target } = world
  await writeRandom(drive, '/old', 100_000)
  await runAfter(world, 0)
  const [archived] = target.objects('packs')
  refuse(t, 'read', (name) => archived.endsWith(name) && new ArchivedError('archived'))
  await t.exception(restored(t, key, { address: target.address }), /has archived/)
  await runAfter(world, 2)
  t.is(await restoredTree(t, key, { address: target.address }), await describe(drive))
})

test('work that fails after a long time is still retried', async (t) => {
  let calls = 0
  const work = async () => {
    if (calls++ === 0) await sleep(700).then(() => Promise.reject(new Error('slow down')))
  }
  await retrying(work, 600, new AbortController().signal)
  t.is(calls, 2)
})

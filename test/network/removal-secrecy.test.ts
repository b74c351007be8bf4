/** What a removed device can do with its store and keys, and with all that the others store and send afterwards. */
import test from 'brittle'
import { randomBytes } from 'node:crypto'
import { cpSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import sodium from 'sodium-native'
import { Drive } from '../../lib/drive.js'
import { certify } from '../../lib/keys/certificate.js'
import { createDevice } from '../../lib/keys/device.js'
import type { Epoch } from '../../lib/keys/epochs.js'
import { entryAad, headerIn } from '../../lib/log/entry.js'
import { readMeta } from '../../lib/replica/snapshot/snapshot.js'
import { ChunkSealer, sealedLength } from '../../lib/seal/chunk.js'
import { openRandom } from '../../lib/seal/random-nonce.js'
import { backedUpDrive, describe, restored, restoredTree } from '../helpers/backups.js'
import { FIXTURE_TIMES, fixtureOf, setClock, unpacked, WITH_PASSPHRASE } from '../helpers/released.js'
import { codeOf, scratchDir } from '../helpers/scratch.js'
import { first, joined, read, write } from '../helpers/storing.js'
import { until } from '../helpers/until.js'

/** Something sealed, as a function that throws unless the epoch opens it. It ignores which epoch the data names. */
type Sealed = (epoch: Epoch) => unknown

const idOf = async (drive: Drive) => (await drive.status()).device
const rowsOf = (drive: Drive, query: string) => drive.db.sql.prepare(query).raw(true).all() as never[][]

/** All sealed data of a store, by kind and by its bytes. Entries, chunks and snapshots are also what devices send. */
async function sealedIn(drive: Drive): Promise<Map<string, Sealed>> {
  await drive.sync()
  drive.journal.commit()
  const { driveId } = drive.keys
  const found = new Map<string, Sealed>()
  const add = (kind: string, bytes: Buffer, open: Sealed) => found.set(`${kind} ${bytes.toString('hex', 0, 64)}`, open)
  const addRandom = (kind: 'log' | 'value' | 'snapshot', bytes: Buffer, ad: Buffer) =>
    add(kind, bytes, (epoch) => openRandom(epoch.key(kind), bytes, ad))
  for (const inc of drive.log.heads().keys()) {
    for (const { signed, sealed } of drive.log.stored(inc, drive.log.head(inc).first, Infinity)) {
      const { incarnation, seq } = headerIn(signed)
      addRandom('log', sealed, entryAad(driveId, incarnation, seq))
    }
  }
  for (const [key, name] of rowsOf(drive, 'SELECT key, name FROM dentry') as Buffer[][]) {
    const sealed = drive.keys.epochs.find(name, name.length - 8) ? name.subarray(0, -8) : name
    const [plain, nonce] = [Buffer.alloc(sealed.length - 16), Buffer.concat([key, Buffer.alloc(8)])]
    add('name', name, (epoch) =>
      sodium.crypto_aead_xchacha20poly1305_ietf_decrypt(plain, null, sealed, null, nonce, epoch.key('name')),
    )
  }
  const values =
    'SELECT ino, 1, target FROM symlink UNION SELECT ino, 2, name FROM xattr UNION SELECT ino, 3, value FROM xattr'
  for (const [ino, purpose, bytes] of rowsOf(drive, values))
    addRandom('value', bytes, Buffer.concat([Buffer.of(purpose), driveId, drive.tree.globalId(drive.tree.get(ino)!)]))
  for (const [num, h, len, seg, off] of rowsOf(drive, 'SELECT num, h, len, seg, off FROM chunk WHERE seg >= 0')) {
    const sealed = seg === 0 ? drive.chunks.inlineData(num)! : await drive.store.read(seg, off, sealedLength(len))
    add('chunk', sealed, (epoch) => {
      const keys = { driveId, contentKey: epoch.key('content'), contentHashKey: epoch.key('contentHash'), later: [] }
      new ChunkSealer(keys).openRange(h, len, sealed, 0, Buffer.alloc(len))
    })
  }
  const gift = await drive.snapshot(false)
  addRandom('snapshot', gift.next()!.bytes, Buffer.concat([driveId, readMeta(gift.meta, driveId).id, Buffer.alloc(8)]))
  gift.close()
  return found
}

/** The kinds of data that the keys of a store open. */
function opened(sealed: [string, Sealed][], { keys: { epochs } }: Drive): string[] {
  const opens = (open: Sealed) =>
    [epochs.first, ...epochs.later].some((epoch) => {
      try {
        open(epoch)
        return true
      } catch {
        return false
      }
    })
  return sealed.filter(([, open]) => opens(open)).map(([name]) => name.split(' ')[0])
}

async function fill(drive: Drive, folder: string): Promise<void> {
  await drive.mkdir(folder)
  await write(drive, `${folder}/large`, randomBytes(600_000))
  await write(drive, `${folder}/small`, randomBytes(100))
  await drive.fs.symlink('small', `${folder}/link`)
  await drive.setXattr(`${folder}/small`, Buffer.from('user.secret'), Buffer.from('value'))
}

test('a removed device opens nothing new, and nothing that it signs is accepted', async (t) => {
  const anna = await first(t)
  const [bert, thief] = [await joined(t, anna), await joined(t, anna)]
  await fill(thief.drive, '/old')
  await until('all have the files', async () => (await describe(bert.drive)) === (await describe(thief.drive)))
  await until('all have the files', async () => (await describe(anna.drive)) === (await describe(thief.drive)))
  const thiefId = await idOf(thief.drive)
  await thief.stop()
  const copy = join(scratchDir(t), 'copy')
  cpSync(thief.dir, copy, { recursive: true, preserveTimestamps: true })

  await anna.drive.removeDevice(thiefId)
  await until('bert has heard', () => bert.drive.membership.digest)
  const before = new Set([...(await sealedIn(anna.drive)).keys(), ...(await sealedIn(bert.drive)).keys()])
  await fill(anna.drive, '/anna')
  await fill(bert.drive, '/bert')
  await write(anna.drive, '/again', await read(anna.drive, '/old/large'))
  await until('they sync', async () => (await describe(anna.drive)) === (await describe(bert.drive)))
  const fresh = [...(await sealedIn(anna.drive)), ...(await sealedIn(bert.drive))].filter(([name]) => !before.has(name))

  // The original store writes on, and then gets the records.
  const stolen = await Drive.open(thief.dir)
  t.teardown(() => stolen.close(), { force: true, order: -1 })
  await stolen.rm('/old/small')
  await stolen.sync()
  stolen.journal.commit()
  await stolen.removeDevice(await idOf(anna.drive))
  stolen.membership.merge(anna.drive.membership.records.map(({ bytes }) => bytes))
  const kept = await Drive.open(copy)
  t.teardown(() => kept.close(), { force: true, order: -1 })
  kept.membership.merge(anna.drive.membership.records.map(({ bytes }) => bytes))
  const byMember = opened(fresh, bert.drive)
  t.alike(
    [byMember.length, [...new Set(byMember)].sort()],
    [fresh.length, ['chunk', 'log', 'name', 'snapshot', 'value']],
  )
  t.alike([opened(fresh, stolen), opened(fresh, kept)], [[], []])
  const oldHashes = new Set(rowsOf(kept, 'SELECT hex(h) FROM chunk').flat())
  const again = rowsOf(
    anna.drive,
    `SELECT hex(h) FROM chunk JOIN extent ON chunk = num WHERE ino = ${(await anna.drive.stat('/again')).ino}`,
  )
  t.ok(again.length > 0 && again.every(([h]) => !oldHashes.has(h)), 'it cannot recognize content that it knows')

  const { log, journal } = stolen
  const name = { incarnation: log.incarnationId(journal.incarnation), device: stolen.device.publicKey }
  for (const { drive } of [anna, bert]) {
    const from = drive.log.head(drive.log.find(name.incarnation)).seq + 1
    const entries = log.stored(journal.incarnation, from, Infinity)
    t.alike([entries.length > 0, (await drive.inbox.deliver(name, from, entries)).accepted], [true, from - 1])
    t.absent(
      drive.members.add(certify(stolen.keys, { device: createDevice().publicKey, role: 'full', name: 'puppet' })),
    )
    drive.membership.merge(stolen.membership.records.map(({ bytes }) => bytes))
    t.alike([(await drive.devices()).length, (await drive.stat('/old/small')).size], [2, 100])
  }
})

// The releases of version 0.1, whose stores predate membership records of version 2.
for (const release of ['c1b247c', '2c43fe2', '9a4394ee'] as const) {
  test(`a store of ${release} is whole after three removals`, async (t) => {
    setClock(t, FIXTURE_TIMES[release])
    const dir = join(await unpacked(t, release, 'stores.tar.xz'), 'desktop')
    const drive = await Drive.open(dir, WITH_PASSPHRASE)
    t.teardown(() => drive.close(), { force: true, order: -1 })
    const numbers = await read(drive, '/numbers.txt')
    await drive.removeDevice((await drive.devices())[1].device)
    for (const n of [1, 2]) {
      await write(drive, `/epoch ${n}`, numbers)
      await drive.key('full')
      await drive.removeDevice((await drive.memberKeys())[0].id)
    }
    await drive.close()
    const again = await Drive.open(dir, WITH_PASSPHRASE)
    t.teardown(() => again.close(), { force: true, order: -1 })
    t.is(again.keys.epochs.later.length, 3)
    for (const path of ['/numbers.txt', '/epoch 1', '/epoch 2']) t.alike(await read(again, path), numbers)
    t.alike((await again.fsck({ data: true })).problems, [])
  })
}

for (const fixture of ['removal-1', 'removal-2'])
  test(`the format of a store with removals never changes: ${fixture}`, async (t) => {
    const drive = await Drive.open(join(await unpacked(t, fixture, 'store.tar.xz'), 'store'))
    t.teardown(() => drive.close(), { force: true, order: -1 })
    for (const name of ['0', '1', '2'])
      t.is(String(await read(drive, `/epoch ${name}`)), `sealed in epoch ${name}\n`.repeat(600))
    t.is((await drive.checkKey(readFileSync(fixtureOf(fixture, 'key.txt'), 'utf8'))).kind, 'full')
    t.alike([(await drive.status()).membership, (await drive.fsck({ data: true })).problems], [{ removals: 2 }, []])
  })

test('a new key restores all sets of a backup, and a removed key only the older ones', async (t) => {
  const { drive, key, clock, target } = await backedUpDrive(t)
  const { address } = target
  await fill(drive, '/old')
  const [oldTree, { set }] = [await describe(drive), await drive.runBackup('usb')]
  clock.advance(60_000)
  await drive.removeDevice(drive.keys.driveName)
  const paper = await drive.key('full')
  t.ok((await drive.status()).warnings!.some((text) => text.includes('cannot restore the backup usb yet')))
  t.is(await codeOf(() => restored(t, paper, { address })), 'KEY_INVALID')
  await fill(drive, '/new')
  await drive.runBackup('usb')
  t.alike([(await drive.status()).warnings, (await drive.checkBackup('usb', { data: true })).problems], [[], []])

  const { copy } = await restored(t, paper, { address })
  t.is(await describe(copy), await describe(drive))
  await write(copy, '/later', Buffer.from('later'))
  t.alike((await copy.status()).membership, { removals: 1 })
  t.is(await restoredTree(t, paper, { address, atMs: set.timeMs }), oldTree)
  const stale = await restored(t, key, { address })
  t.alike([stale.isKeyRemoved, stale.damagedSets, await describe(stale.copy)], [true, [], oldTree])
})

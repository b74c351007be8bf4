/** Of a segment's local file and its object in a back end, one is removed only if the other is known to be there. */
import test, { type Assert } from 'brittle'
import { randomBytes } from 'node:crypto'
import { cpSync } from 'node:fs'
import { join } from 'node:path'
import { Drive } from '../../lib/drive.js'
import { Database } from '../../lib/store/index/database.js'
import { Provider, s3Error } from '../helpers/provider.js'
import { KEYS } from '../helpers/s3.js'
import { scratchDir } from '../helpers/scratch.js'
import { spoil, spotsOf } from '../helpers/spoil.js'
import { read, write } from '../helpers/storing.js'
import { until } from '../helpers/until.js'

const CONTENT = randomBytes(500_000)

async function opened(t: Assert, dir: string): Promise<Drive> {
  const drive = await Drive.open(dir)
  t.teardown(() => drive.close())
  return drive
}

async function moveTo(drive: Drive, provider: Provider | undefined, cacheBytes = 1 << 30): Promise<void> {
  await drive.setBackend({ address: provider?.address ?? null, credentials: KEYS, cacheBytes })
  await drive.moveSegments()
}

/** A closed store whose file is both on its disk and at the provider. */
async function uploaded(t: Assert): Promise<{ dir: string; provider: Provider }> {
  const [dir, provider] = [scratchDir(t), await Provider.start(t)]
  await (await Drive.create(dir)).close()
  const drive = await opened(t, dir)
  await write(drive, '/file', CONTENT)
  await moveTo(drive, provider)
  await drive.close()
  return { dir, provider }
}

const copiesGone = (drive: Drive) =>
  until('no copy is left', () => drive.tiering.status()!.copyBytes === 0 && drive.tiering.status()!.waitingBytes === 0)

test('a local copy is not removed if the back end has lost the object since the upload', async (t) => {
  const { dir, provider } = await uploaded(t)
  provider.objects.clear()
  const drive = await opened(t, dir)
  await moveTo(drive, provider, 0)
  await copiesGone(drive)
  t.ok((await read(drive, '/file')).equals(CONTENT))
})

test('a full disk takes a local copy only if the back end confirms the object', async (t) => {
  const { dir, provider } = await uploaded(t)
  const drive = await opened(t, dir)
  provider.behaviour = () => s3Error(403, 'AccessDenied')
  t.absent(await drive.tiering.makeRoom())
  t.ok((await read(drive, '/file')).equals(CONTENT))
  provider.behaviour = (usual) => usual()
  await moveTo(drive, provider)
  await drive.pause()
  await until('it makes room, even during a pause', async () => (await drive.tiering.makeRoom()) === true)
})

test('an object repairs a damaged local copy before a move removes it', async (t) => {
  for (const next of [undefined, await Provider.start(t)]) {
    const { dir, provider } = await uploaded(t)
    spoil(spotsOf(dir))
    const drive = await opened(t, dir)
    await moveTo(drive, next, 0)
    await until('the former back end is empty', () => provider.objects.size === 0)
    if (next) await copiesGone(drive)
    t.ok((await read(drive, '/file')).equals(CONTENT), next ? 'to another back end' : 'to the disk')
  }
})

/** The same names and sizes, as an interrupted copy into preallocated files leaves them. */
function zeroed({ objects }: Provider): Provider['objects'] {
  return new Map([...objects].map(([name, bytes]) => [name, Buffer.alloc(bytes.length)]))
}

test('a local copy is not removed for a badly copied object', async (t) => {
  const [{ dir, provider }, copy] = [await uploaded(t), await Provider.start(t)]
  copy.objects = zeroed(provider)
  const before = await opened(t, dir)
  await before.pause()
  await before.setBackend({ address: copy.address, credentials: KEYS, cacheBytes: 0 })
  await before.close()
  const drive = await opened(t, dir)
  await drive.resume()
  await copiesGone(drive)
  t.ok((await read(drive, '/file')).equals(CONTENT))
})

test('fsck --data replaces a badly copied object while its local copy exists', async (t) => {
  const [{ dir, provider }, copy] = [await uploaded(t), await Provider.start(t)]
  copy.objects = zeroed(provider)
  const drive = await opened(t, dir)
  await drive.setBackend({ address: copy.address, credentials: KEYS })
  t.alike((await drive.fsck({ data: true })).problems, [])
  await moveTo(drive, copy, 0)
  await copiesGone(drive)
  t.ok((await read(drive, '/file')).equals(CONTENT))
})

test('data that was cached from a bad object is not used once the object is intact', async (t) => {
  for (const remedy of ['former address', 'copied again']) {
    const [{ dir, provider }, copy] = [await uploaded(t), await Provider.start(t)]
    const drive = await opened(t, dir)
    await moveTo(drive, provider, 0)
    await copiesGone(drive)
    copy.objects = zeroed(provider)
    await t.exception(moveTo(drive, copy), /1 of the objects at the new address are damaged/)
    for (const [segment, bytes] of drive.store.usage()) await drive.store.read(segment, 0, bytes)
    if (remedy === 'former address') {
      t.not((await drive.fsck({ data: true })).problems.length, 0)
      await moveTo(drive, provider)
    } else {
      copy.objects = provider.objects
      await drive.moveSegments()
    }
    t.ok((await read(drive, '/file')).equals(CONTENT), remedy)
    t.alike((await drive.fsck({ data: true })).problems, [], remedy)
  }
})

test('a copy of a store does not remove the objects that the original uses', async (t) => {
  const { dir, provider } = await uploaded(t)
  const [copyDir, before] = [join(scratchDir(t), 'copy'), [...provider.objects.keys()]]
  cpSync(dir, copyDir, { recursive: true })
  const copy = await opened(t, copyDir)
  await moveTo(copy, undefined)
  await until('the copy has left the back end', () => copy.tiering.status() === undefined)
  t.alike([...provider.objects.keys()], before)
})

test('a copy that has become a separate device gets objects of its own', async (t) => {
  const { dir, provider } = await uploaded(t)
  const [copyDir, shared] = [join(scratchDir(t), 'copy'), [...provider.objects.keys()]]
  cpSync(dir, copyDir, { recursive: true })
  const db = Database.open(join(copyDir, 'index.db'))
  db.setMeta('copy_of', Buffer.alloc(0))
  db.close()
  const copy = await opened(t, copyDir)
  await moveTo(copy, provider, 0)
  await copiesGone(copy)
  for (const name of shared) t.ok(provider.objects.delete(name))
  t.ok((await read(copy, '/file')).equals(CONTENT))
})

test('a back end that refuses uploads still has its dropped objects removed', async (t) => {
  const { dir, provider } = await uploaded(t)
  const drive = await opened(t, dir)
  const [old] = provider.objects.keys()
  provider.behaviour = (usual, { method }) =>
    method === 'PUT' && provider.objects.has(old) ? s3Error(507, 'InsufficientStorage') : usual()
  // More segments than lanes are waiting.
  for (let n = 0; n < 4; n++) await write(drive, `/${n}`, randomBytes(100_000)).then(() => drive.store.sealHeads())
  await drive.rm('/file')
  await drive.gc(undefined, { keepHistory: false })
  await until('all segments are uploaded', () => drive.moveSegments().then(() => true))
  t.absent(provider.objects.has(old))
})

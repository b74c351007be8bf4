/** Content in a back end stays readable when its provider moves, is slow, or hides behind an error page. */
import test, { type Assert } from 'brittle'
import { randomBytes } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Drive } from '../../lib/drive.js'
import { TestDevice } from '../helpers/devices.js'
import { Provider, s3Error } from '../helpers/provider.js'
import { AWS, KEYS } from '../helpers/s3.js'
import { first, joined, read, write } from '../helpers/storing.js'
import { until } from '../helpers/until.js'

const CONTENT = randomBytes(2 << 20)

/** Moves the drive's content to a new provider, and waits until no local copy is left. */
async function moved(t: Assert, drive: Drive): Promise<Provider> {
  const provider = await Provider.start(t)
  await drive.setBackend({ address: provider.address, credentials: KEYS, cacheBytes: 0 })
  await drive.moveSegments()
  await until('no copy is left', async () => (await drive.status()).backend!.copyBytes === 0)
  return provider
}

async function alone(t: Assert): Promise<{ drive: Drive; provider: Provider }> {
  const { drive } = await first(t)
  await write(drive, '/file', CONTENT)
  return { drive, provider: await moved(t, drive) }
}

test('a provider gets a new address, while the old one answers 404', async (t) => {
  const { drive, provider: old } = await alone(t)
  old.behaviour = () => ({ status: 404, body: 'no such page' })
  await t.exception(drive.tiering.check(), /404/, 'that loses nothing')
  const current = await Provider.start(t)
  current.objects = old.objects
  await drive.setBackend({ address: current.address, credentials: KEYS })
  await drive.moveSegments()
  t.ok((await read(drive, '/file')).equals(CONTENT))
  t.is(current.count('PUT'), 1, 'only the probe was uploaded')
  t.is((await drive.status()).backend!.trouble, null)
})

test('objects that were copied to another provider count again after the first has lost them', async (t) => {
  const { drive, provider: old } = await alone(t)
  const copy = await Provider.start(t)
  copy.objects = new Map(old.objects)
  old.objects.clear()
  t.not((await drive.tiering.check()).length, 0)
  await drive.setBackend({ address: copy.address, credentials: KEYS })
  await drive.moveSegments()
  t.ok((await read(drive, '/file')).equals(CONTENT))
})

test('an incomplete copy of an object is not relied on', async (t) => {
  const { drive, provider: old } = await alone(t)
  const copy = await Provider.start(t)
  copy.objects = new Map([...old.objects].map(([name, bytes]) => [name, bytes.subarray(0, -1)]))
  await drive.setBackend({ address: copy.address, credentials: KEYS })
  await drive.moveSegments()
  t.is(old.objects.size, 0)
  t.alike((await drive.fsck({ data: true })).problems, [])
})

test('a slow provider is waited for', async (t) => {
  const { drive, provider } = await alone(t)
  provider.behaviour = (usual) => sleep(6000).then(usual)
  t.ok((await read(drive, '/file')).equals(CONTENT))
})

test('while a provider is silent, content comes from another device', async (t) => {
  const a = await first(t)
  await write(a.drive, '/file', CONTENT)
  const b = await joined(t, a)
  await until('the other device has it', async () => (await read(b.drive, '/file')).equals(CONTENT))
  const provider = await moved(t, a.drive)
  provider.behaviour = () => new Promise(() => {})
  t.ok((await read(a.drive, '/file')).equals(CONTENT))
  t.is((await a.drive.status()).backend!.trouble, null, 'before the request has timed out')
})

test('dfs backend set tries again, says why it fails, and states what a bucket costs and is not', async (t) => {
  const provider = await Provider.start(t)
  const a = new TestDevice(t, 'anna', { ...AWS, AWS_ENDPOINT_URL: provider.url })
  await a.ok('create')
  provider.behaviour = (usual) => {
    const reply = provider.requests.length === 1 ? s3Error(503, 'SlowDown') : usual()
    return { ...reply, headers: { ...reply.headers, 'x-amz-version-id': '1', 'x-amz-delete-marker': 'true' } }
  }
  const set = await a.dfs(['backend', 'set', 's3://drive/one'])
  t.is(set.code, 0)
  for (const words of [provider.address, 'not a backup', 'has versioning enabled'])
    t.ok((set.stdout + set.stderr).includes(words), words)
  const added = await a.dfs(['backup', 'add', 'cloud', 's3://drive/backup'])
  t.ok(added.stderr.includes('has versioning enabled'), 'a backup says so too, before any set has expired')
  provider.behaviour = (usual) => {
    const reply = usual()
    return { ...reply, headers: { ...reply.headers, 'x-amz-version-id': '1' } }
  }
  const unversioned = await a.dfs(['backend', 'set', 's3://drive/one'])
  t.alike([unversioned.code, (unversioned.stdout + unversioned.stderr).includes('versioning')], [0, false])
  const failed = await a.dfs(['backend', 'set', 's3://drive/one?endpoint=http://127.0.0.1:1'])
  t.is(failed.code, 1)
  t.ok(failed.stderr.includes('ECONNREFUSED'), failed.stderr)
})

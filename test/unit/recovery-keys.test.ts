/** A key of the drive opens a sealed store in place of its passphrase. */
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test, { type Assert } from 'brittle'
import { Drive } from '../../lib/drive.js'
import { becomeAnother } from '../../lib/keys/another-device.js'
import { DriveKeys } from '../../lib/keys/derive.js'
import { changePassphrase, openKeyFile } from '../../lib/keys/keyfile.js'
import { readLocal } from '../helpers/local-folders.js'
import { codeOf, scratchDir } from '../helpers/scratch.js'
import { writeFiles } from '../helpers/snapshots.js'

const cost = { passes: 1, memoryBytes: 8192 }
const say = (text: string) => async () => Buffer.from(text)
const openWith = (path: string, text: string) => openKeyFile(path, { passphrase: say(text) })
const fieldsOf = (path: string) => JSON.parse(readFileSync(path, 'utf8')) as Record<string, unknown>

async function sealedDrive(t: Assert): Promise<{ drive: Drive; path: string; key: string }> {
  const drive = await Drive.create(scratchDir(t), { passphrase: Buffer.from('one'), passphraseCost: cost })
  t.teardown(() => drive.close())
  return { drive, path: join(drive.dir, 'keys'), key: await drive.key('full') }
}

test('the key opens the store as the same device, with its files and local folders', async (t) => {
  const { drive, key } = await sealedDrive(t)
  await writeFiles(drive, { '/letter': 'unsynced', '/build/out': 'local' })
  await drive.makeLocal('/build')
  await drive.close()
  const opened = await Drive.open(drive.dir, { passphrase: say(key.toUpperCase()) })
  t.teardown(() => opened.close())
  t.alike(opened.device.publicKey, drive.device.publicKey)
  t.is(await opened.fs.readFile('/letter', 'utf8'), 'unsynced')
  t.is(await readLocal(opened, '/build', 'out'), 'local')
})

test('a weaker key, and the key of another drive, open nothing', async (t) => {
  const { drive, path } = await sealedDrive(t)
  for (const key of [await drive.key('read-only'), await drive.key('storage'), DriveKeys.create().capability()])
    t.is(await codeOf(() => openWith(path, key)), 'PASSPHRASE_WRONG')
})

test('the key sets a new passphrase and still works afterwards, also in a copied store', async (t) => {
  const { drive, path, key } = await sealedDrive(t)
  await drive.close()
  const copy = await becomeAnother(path, drive.device)
  await changePassphrase(path, { current: say(key), next: say('two'), cost })
  for (const text of ['two', key]) t.alike((await openWith(path, text)).device.publicKey, copy.publicKey)
  t.is(await codeOf(() => openWith(path, 'one')), 'PASSPHRASE_WRONG')
})

test('a removed key no longer opens the store, and a key that was issued later does', async (t) => {
  const { drive, path, key } = await sealedDrive(t)
  await drive.removeDevice((await drive.memberKeys()).find(({ role }) => role === 'full')!.id)
  const later = await drive.key('full')
  await drive.close()
  t.is(await codeOf(() => openWith(path, key)), 'PASSPHRASE_WRONG')
  t.alike((await openWith(path, later)).device.publicKey, drive.device.publicKey)
})

test('opening the store adds boxes that are missing, damaged or outdated', async (t) => {
  const { drive, path, key } = await sealedDrive(t)
  await drive.close()
  const outdated = fieldsOf(path).recovery
  await changePassphrase(path, { current: say('one'), next: say('two'), cost })
  for (const recovery of [undefined, 'junk', { junk: 1 }, outdated]) {
    writeFileSync(path, JSON.stringify({ ...fieldsOf(path), recovery }))
    t.is(await codeOf(() => openWith(path, key)), 'PASSPHRASE_WRONG')
    await (await Drive.open(drive.dir, { passphrase: say('two') })).close()
    t.ok((await openWith(path, key)).isSealed)
  }
})

test('a key of another drive can be a passphrase', async (t) => {
  const { path } = await sealedDrive(t)
  const other = DriveKeys.create().capability()
  await changePassphrase(path, { current: say('one'), next: say(other), cost })
  t.ok((await openWith(path, other)).isSealed)
})

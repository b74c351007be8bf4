/** Changing the passphrase of a key file, beside the other writers of that file. */
import { chownSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import test, { type Assert } from 'brittle'
import { DriveKeys } from '../../lib/keys/derive.js'
import { createDevice, newIncarnation } from '../../lib/keys/device.js'
import { changePassphrase, createKeyFile, openKeyFile, setAnother, setIncarnation } from '../../lib/keys/keyfile.js'
import { passphraseOfUnit, unitText } from '../../lib/service/systemd/unit-file.js'
import { codeOf, scratchDir } from '../helpers/scratch.js'

const keys = DriveKeys.create()
const device = createDevice()
const cost = { passes: 1, memoryBytes: 8192 }
const say = (text?: string) => async () => Buffer.from(text ?? '')
const fieldsOf = (path: string) => JSON.parse(readFileSync(path, 'utf8')) as Record<string, unknown>
const open = (path: string, passphrase: string) => openKeyFile(path, { passphrase: say(passphrase) })
const change = (path: string, from: string | undefined, to: string | undefined) =>
  changePassphrase(path, { current: say(from), next: to === undefined ? async () => undefined : say(to), cost })

async function keyFile(t: Assert): Promise<string> {
  const path = join(scratchDir(t), 'keys')
  await createKeyFile(path, { keys, device })
  return path
}

test('a passphrase is set, changed and removed, and the key and the device stay the same', async (t) => {
  const path = await keyFile(t)
  const plain = fieldsOf(path)
  await change(path, undefined, 'one')
  t.absent(readFileSync(path, 'utf8').includes('dfs1-'), 'the key is no longer in the clear')
  await change(path, 'one', 'two')
  t.is(await codeOf(() => open(path, 'one')), 'PASSPHRASE_WRONG')
  t.alike((await open(path, 'two')).device, device)
  await change(path, 'two', undefined)
  t.alike(fieldsOf(path), plain)
})

test('a wrong or an empty passphrase changes nothing', async (t) => {
  const path = await keyFile(t)
  await change(path, undefined, 'one')
  const before = fieldsOf(path)
  t.is(await codeOf(() => change(path, 'wrong', 'two')), 'PASSPHRASE_WRONG')
  t.is(await codeOf(() => change(path, 'one', '')), 'PASSPHRASE_WRONG')
  t.alike(fieldsOf(path), before)
})

test("concurrent writers of the key file keep each other's changes", async (t) => {
  const path = await keyFile(t)
  const incarnation = newIncarnation()
  const others = Array.from({ length: 5 }, () => setAnother(path, newIncarnation(), incarnation))
  await Promise.all([change(path, undefined, 'one'), setIncarnation(path, incarnation), ...others])
  const opened = await open(path, 'one')
  t.ok(opened.isSealed)
  t.alike(opened.device.incarnation, incarnation)
  t.is(opened.device.former?.length, 5)
})

test('a change of the passphrase does not overwrite one that overtook it', async (t) => {
  const path = await keyFile(t)
  const next = () => change(path, undefined, 'quick').then(say('slow'))
  t.is(await codeOf(() => changePassphrase(path, { next, cost })), 'EBUSY')
  t.ok((await open(path, 'quick')).isSealed)
})

test('the temporary file of a killed writer does not block the next one', async (t) => {
  const path = await keyFile(t)
  writeFileSync(`${path}.new`, '{"format":')
  await change(path, undefined, 'one')
  t.ok((await open(path, 'one')).isSealed)
})

test('every rewrite gives the present version, with the associated data of the first', async (t) => {
  const later = { epoch: 1, capability: () => keys.capability() } as DriveKeys
  const path = join(scratchDir(t), 'keys')
  await createKeyFile(path, { keys: later, device, passphrase: Buffer.from('one'), cost })
  await setIncarnation(path, newIncarnation())
  await change(path, 'one', 'two')
  t.is(fieldsOf(path).version, 4)
  writeFileSync(path, JSON.stringify({ ...fieldsOf(path), version: 1 }))
  t.ok((await open(path, 'two')).isSealed, 'the associated data is that of version 1')
  t.is(fieldsOf(await keyFile(t)).version, 4)
})

test("root leaves the files of another user's store to that user", { skip: process.geteuid!() !== 0 }, async (t) => {
  const path = await keyFile(t)
  chownSync(dirname(path), 1234, 1234)
  await change(path, undefined, 'one')
  t.alike([statSync(path).uid, statSync(`${path}-lock.db`).uid], [1234, 1234])
})

test('the passphrase file of a service is read back from its unit', (t) => {
  const unit = { store: '/store', kind: 'open', command: ['/bin/dfs'], environment: {}, limits: {} } as const
  t.is(passphraseOfUnit(unitText({ ...unit, scope: 'user' })), undefined)
  for (const file of ['/etc/secret', '/a b/100% "c" \\x41']) {
    const environment = { DFS_PASSPHRASE_FILE: file }
    t.alike(passphraseOfUnit(unitText({ ...unit, scope: 'user', environment })), { file, isEncrypted: false })
    for (const passphrase of [true, false].map((isEncrypted) => ({ file, isEncrypted })))
      t.alike(passphraseOfUnit(unitText({ ...unit, scope: 'system', passphrase })), passphrase)
  }
})

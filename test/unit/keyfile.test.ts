import test from 'brittle'
import { chmodSync, readFileSync, readdirSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { becomeAnother } from '../../lib/keys/another-device.js'
import { createDevice, newIncarnation } from '../../lib/keys/device.js'
import { DriveKeys } from '../../lib/keys/derive.js'
import { changePassphrase, createKeyFile, isKeyFileSealed, openKeyFile, setIncarnation } from '../../lib/keys/keyfile.js'
import { readPassphrase } from '../../lib/keys/passphrase.js'
import { REPOSITORY } from '../helpers/run.js'
import { codeOf, scratchDir } from '../helpers/scratch.js'

const keys = DriveKeys.create()
const device = createDevice()
/** As cheap as libsodium allows. */
const cost = { passes: 1, memoryBytes: 8192 }
const say = (text: string) => async () => Buffer.from(text)

test('a key file gives back key and device, and is 0600 in a 0700 directory', async (t) => {
  const dir = join(scratchDir(t), 'store')
  const path = join(dir, 'key')
  await createKeyFile(path, { keys, device })
  const opened = await openKeyFile(path)
  t.is(opened.keys.capability(), keys.capability())
  t.alike(opened.device, device)
  t.is(opened.isSealed, false)
  t.is(statSync(path).mode & 0o777, 0o600)
  t.is(statSync(dir).mode & 0o777, 0o700)
  t.alike(readdirSync(dir), ['key'], 'no temporary file is left')
})

test('read-only and storage keys are kept too', async (t) => {
  const dir = scratchDir(t)
  for (const kind of ['read-only', 'storage'] as const) {
    await createKeyFile(join(dir, kind), { keys: DriveKeys.fromCapability(keys.capability(kind)), device })
    t.is((await openKeyFile(join(dir, kind))).keys.kind, kind)
  }
})

test('an existing key file is never overwritten', async (t) => {
  const path = join(scratchDir(t), 'key')
  await createKeyFile(path, { keys, device })
  t.is(await codeOf(() => createKeyFile(path, { keys: DriveKeys.create(), device })), 'STORE_EXISTS')
  t.is((await openKeyFile(path)).keys.capability(), keys.capability())
})

test('a key file that others may read is refused, with the remedy', async (t) => {
  const path = join(scratchDir(t), 'key')
  await createKeyFile(path, { keys, device })
  for (const mode of [0o640, 0o604, 0o620]) {
    chmodSync(path, mode)
    t.is(await codeOf(() => openKeyFile(path)), 'EACCES')
  }
  await t.exception(openKeyFile(path), /chmod 600/)
})

test('with a passphrase nothing secret is in the file, and only the right one opens it', async (t) => {
  const path = join(scratchDir(t), 'key')
  await createKeyFile(path, { keys, device, passphrase: Buffer.from('correct horse'), cost })
  const text = readFileSync(path, 'utf8')
  t.absent(text.includes(keys.capability()) || text.includes(device.secretKey.subarray(0, 32).toString('hex')))
  t.ok(await isKeyFileSealed(path))
  t.is(await codeOf(() => openKeyFile(path)), 'PASSPHRASE_NEEDED')
  t.is(await codeOf(() => openKeyFile(path, { passphrase: say('correct horsE') })), 'PASSPHRASE_WRONG')
  const opened = await openKeyFile(path, { passphrase: say('correct horse') })
  t.is(opened.keys.capability(), keys.capability())
  t.ok(opened.isSealed)
})

test('a new incarnation needs no passphrase', async (t) => {
  const path = join(scratchDir(t), 'key')
  await createKeyFile(path, { keys, device, passphrase: Buffer.from('one'), cost })
  const incarnation = newIncarnation()
  await setIncarnation(path, incarnation)
  t.alike((await openKeyFile(path, { passphrase: say('one') })).device, { ...device, incarnation })
})

test('newer, damaged, missing and greedy key files are told apart', async (t) => {
  const path = join(scratchDir(t), 'key')
  t.is(await codeOf(() => openKeyFile(path)), 'STORE_MISSING')
  await createKeyFile(path, { keys, device, passphrase: Buffer.from('one'), cost })
  const good = JSON.parse(readFileSync(path, 'utf8'))
  const put = (file: unknown) => writeFileSync(path, typeof file === 'string' ? file : JSON.stringify(file), { mode: 0o600 })
  const code = () => codeOf(() => openKeyFile(path, { passphrase: say('one') }))
  put({ ...good, version: 5 })
  t.is(await code(), 'STORE_NEWER')
  put({ ...good, kdf: { ...good.kdf, algorithm: 'argon3' } })
  t.is(await code(), 'STORE_NEWER')
  put({ ...good, kdf: { ...good.kdf, memoryBytes: 2 ** 40 } })
  t.is(await code(), 'STORE_DAMAGED', 'no terabyte for a planted file')
  put({ ...good, kdf: { ...good.kdf, passes: 1e9 } })
  t.is(await code(), 'STORE_DAMAGED')
  put({ ...good, kdf: { ...good.kdf, passes: 2 } })
  t.is(await code(), 'PASSPHRASE_WRONG', 'the parameters are authenticated')
  put({ ...good, incarnation: 'zz' })
  t.is(await code(), 'STORE_DAMAGED')
  for (const junk of ['', '{', 'null', '[]', '{"format":"dfs-key-file","version":1}', 'x'.repeat(20000)]) {
    put(junk)
    t.is(await code(), 'STORE_DAMAGED', junk.slice(0, 20))
  }
})

test('a passphrase from a file loses one newline and nothing else', async (t) => {
  const path = join(scratchDir(t), 'pass')
  for (const [text, expected] of [['abc\n', 'abc'], ['abc\r\n', 'abc'], [' a b ', ' a b '], ['a\n\n', 'a\n']] as const) {
    writeFileSync(path, text)
    t.is((await readPassphrase({ from: 'file', path })).toString(), expected)
  }
  writeFileSync(path, '\n')
  t.is(await codeOf(() => readPassphrase({ from: 'file', path })), 'PASSPHRASE_NEEDED')
  writeFileSync(path, 'x'.repeat(2000))
  t.is(await codeOf(() => readPassphrase({ from: 'file', path })), 'PASSPHRASE_WRONG')
  t.is(await codeOf(() => readPassphrase({ from: 'file', path: path + '-no' })), 'PASSPHRASE_NEEDED')
})

test('a passphrase protects the key of a copy from the original, whenever it is set', async (t) => {
  const steps = ['copy', 'one', 'none', 'two'] as const
  for (const first of ['none', 'one'] as const) for (const a of steps) for (const b of steps) for (const c of steps) {
    const path = join(scratchDir(t), 'key')
    let [passphrase, own]: [string, typeof device] = [first, device]
    const bytes = () => (passphrase === 'none' ? undefined : Buffer.from(passphrase))
    await createKeyFile(path, { keys, device, cost, ...(bytes() && { passphrase: bytes()! }) })
    for (const step of [a, b, c]) {
      if (step === 'copy') own = await becomeAnother(path, own)
      else await changePassphrase(path, { current: say(passphrase), next: async () => ((passphrase = step), bytes()), cost })
    }
    const file = JSON.parse(readFileSync(path, 'utf8'))
    const opened = (await openKeyFile(path, { passphrase: say(passphrase) })).device
    const isSealed = passphrase !== 'none' && own !== device
    t.alike(
      [opened.publicKey, opened.former?.length, passphrase !== 'none' && 'another' in file, 'sealedAnother' in file],
      [own.publicKey, own.former?.length, false, isSealed],
      [first, a, b, c].join(' '),
    )
  }
})

test('the key of a copy that a release has separated stays the same, and is sealed at the next opening', async (t) => {
  const fixture = (name: string) => readFileSync(join(REPOSITORY, 'test/fixtures/key-file-3', name), 'utf8')
  const path = join(scratchDir(t), 'key')
  const opened = async () => (await openKeyFile(path, { passphrase: say('one') })).device
  const id = async () => (await opened()).publicKey.toString('hex')
  writeFileSync(path, fixture('released.json'), { mode: 0o600 })
  t.is(await codeOf(() => becomeAnother(path, device)), 'PASSPHRASE_NEEDED')
  t.is(await id(), fixture('device.txt').trim())
  t.absent(readFileSync(path, 'utf8').includes(JSON.parse(fixture('released.json')).another[0]))
  t.is(await id(), fixture('device.txt').trim())
  t.alike((await becomeAnother(path, await opened())).publicKey, (await opened()).publicKey)

  writeFileSync(path, fixture('sealed.json'))
  t.is(await id(), fixture('device.txt').trim())
  writeFileSync(path, JSON.stringify({ ...JSON.parse(fixture('sealed.json')), sealedAnother: ['A'.repeat(86)] }))
  t.is(await codeOf(opened), 'STORE_DAMAGED')
})

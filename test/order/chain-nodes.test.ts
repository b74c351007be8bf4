/** A drive with a chain, end to end: the command line, daemons, mounts and links. */
import test from 'brittle'
import { appendFileSync, openSync, fsyncSync, closeSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { ChainStatus } from '../../lib/api.js'
import {
  FileDoesNotExistError,
  FileExistsError,
  Initialize,
  BadFilenameError,
  DisconnectedError,
} from '../../lib/client/records.js'
import { TestDevice } from '../helpers/devices.js'
import { until } from '../helpers/until.js'
import { accessOf, tokenOf } from '../helpers/http.js'

test('two devices: one chain, confirmed fsync, proofs, coins and records', async (t) => {
  const a = new TestDevice(t, 'ada')
  const b = new TestDevice(t, 'bob')
  const settings = join(a.scratch, 'chain.json')
  writeFileSync(
    settings,
    JSON.stringify({ GenOpBlockTimeout: 300, ConfirmsPerFileCreate: 1, ConfirmsPerFileAppend: 1, MinerID: 'ada' }),
  )
  const made = await a.dfs(['create', '--order', 'chain', '--chain', settings])
  t.is(made.code, 0, made.stderr)
  t.ok(/ignoring MinerID, which applies to a single miner/.test(made.stderr))
  t.is((await a.dfs(['config', 'set', 'mining', '20%'])).code, 0)
  await a.mount('-o', 'confirms=1')
  await b.ok('join', (await a.ok('key')).trim(), '--peer', await a.address())
  await b.mount()
  await b.ok('config', 'set', 'mining', '20')

  const contract = join(a.dir, 'contract')
  writeFileSync(contract, 'We sell the house.\n')
  const fd = openSync(contract, 'r')
  fsyncSync(fd)
  closeSync(fd)
  const chain = () => a.json<ChainStatus>('chain')
  const { blocks, height } = await chain()
  t.ok(height > 1 && blocks.some((block) => block.changes >= 2), 'fsync has waited for a block with file and content')
  t.ok(/written .* block \d+, confirmations: \d+/.test(await a.ok('log', '/contract')))
  await until('the other device has the chain', async () => (await b.json<ChainStatus>('chain')).height >= height)
  t.is(readFileSync(join(b.dir, 'contract'), 'utf8'), 'We sell the house.\n')

  const proof = join(a.scratch, 'proof')
  await a.ok('log', '/contract', '--proof', proof)
  // Verify on a device that does not have the drive.
  const stranger = new TestDevice(t, 'eve')
  const copy = join(stranger.scratch, 'copy')
  writeFileSync(copy, 'We sell the house.\n')
  t.ok(/ada wrote the file/.test(await stranger.ok('verify', copy, proof)))
  appendFileSync(copy, 'For nothing.\n')
  const refused = await stranger.dfs(['verify', copy, proof])
  t.not(refused.code, 0)
  t.ok(/the proof is not valid/.test(refused.stderr))

  t.ok(/ada \(this device\) +\d+/.test(await a.ok('coins')))
  await a.ok('records', 'create', 'visits')
  t.is((await b.dfs(['records', 'create', 'visits'])).code === 0, false, 'a name is made once')
  t.is(await b.ok('records', 'append', 'visits', 'hello'), '0\n')
  t.is(await a.ok('records', 'read', 'visits', '0'), 'hello\n')
  t.is(await a.ok('records', 'append', 'visits', 'again'), '1\n')
  t.is(await a.ok('records', 'read', 'visits'), 'hello\nagain\n')

  await a.ok('http', 'on', '127.0.0.1:0')
  const rfs = await Initialize('127.0.0.1', `http://${(await a.status()).http!}`, {
    token: tokenOf(await accessOf(a.store)),
  })
  t.alike(await rfs.ListFiles(), ['visits'])
  await rfs.CreateFile('other')
  t.is(await rfs.AppendRec('other', Buffer.from('x')), 0)
  t.is(await rfs.TotalRecs('other'), 1)
  t.is((await rfs.ReadRec('other', 0)).length, 512)
  await t.exception(rfs.CreateFile('other'), FileExistsError)
  await t.exception(rfs.CreateFile('x'.repeat(65)), BadFilenameError)
  await t.exception(rfs.TotalRecs('none'), FileDoesNotExistError)
  await rfs.DeleteFile('other')
  t.alike(await rfs.ListFiles(), ['visits'])
  await rfs.close()
  await t.exception(Initialize('', 'http://127.0.0.1:1'), DisconnectedError)
  await b.unmount()
  await a.unmount()
})

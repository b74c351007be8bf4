/** Copies send small files in batches, also to another machine. */
import test, { type Assert } from 'brittle'
import assert from 'node:assert/strict'
import { chmodSync, linkSync, lutimesSync, mkdirSync, rmSync, statSync, symlinkSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { BATCH, type SmallFile } from '../../lib/api/file-batches.js'
import { fieldsOf } from '../../lib/calls/call.js'
import type { Incoming } from '../../lib/calls/fields.js'
import { FILE_BATCH_CALLS } from '../../lib/calls/file-batches.js'
import { Client } from '../../lib/client/client.js'
import { fail } from '../../lib/errors.js'
import { scopedTo } from '../../lib/gateway/scoped-drive.js'
import { createToken } from '../../lib/gateway/tokens.js'
import { Comparer } from '../../lib/transfer/comparer.js'
import { lstatFiles, makeFiles, placeFiles, readFiles } from '../../lib/transfer/file-batches.js'
import type { HostFiles } from '../../lib/transfer/host.js'
import { copy, describe, host, update, watched } from '../helpers/copied-trees.js'
import { httpNode, namesIn, type Node } from '../helpers/http.js'
import { longTest } from '../helpers/long-test.js'
import { COPY, localFiles, plant } from '../helpers/moving.js'
import fc from '../helpers/properties.js'
import { orderedDrives } from '../helpers/quorum.js'
import { codeOf, scratchDir } from '../helpers/scratch.js'
import { newDrive } from '../helpers/snapshots.js'

const name = (text: string): Buffer => Buffer.from(text)
const small = (text: string): SmallFile => ({
  name: name(text),
  mode: 0o644,
  atimeMs: 1,
  mtimeMs: 1,
  data: name('new'),
})
const numbered = (count: number, text: string, folder = ''): Record<string, string> =>
  Object.fromEntries(Array.from({ length: count }, (_, i) => [`${folder}${i}`, text]))

/** The client has a token for the folder `/in`, unless `folder` says otherwise. */
async function setUp(t: Assert, folder = '/in'): Promise<{ node: Node; client: Client; dir: string }> {
  const node = await httpNode(t)
  await node.drive.mkdir('/in')
  const { secret } = createToken(node.access, { folder, mayWrite: true })
  const client = await Client.connectNode({ url: `http://${node.server.address}`, token: secret })
  t.teardown(() => client.close())
  return { node, client, dir: scratchDir(t) }
}

/** A disk on which every call goes to the thread pool. */
function slowHost(): HostFiles {
  const files = host()
  files.pace.isQuick = () => false
  return files
}

const entry = fc.record({
  path: fc.tuple(fc.constantFrom('', 'a/', 'a/b/', 'c/'), fc.constantFrom('f', 'g', 'ä\n"', '\x01'.repeat(255))),
  kind: fc.constantFrom('file', 'file', 'file', 'zeros', 'xattr', 'symlink'),
  size: fc.constantFrom(0, 1, 5000, 140_000, BATCH.bytes, BATCH.bytes + 1),
  mode: fc.constantFrom(0o600, 0o700, 0o400, 0o4700),
})
type Planted = typeof entry extends fc.Arbitrary<infer T> ? T : never

/** Each version is newer than the one before it, and has two names for one file. */
async function plantVersion(root: string, entries: Planted[], version: number): Promise<void> {
  plant(root, { linked: `${version}` }, 1000 * version)
  rmSync(join(root, 'other name'), { force: true })
  linkSync(join(root, 'linked'), join(root, 'other name'))
  for (const [i, { path: names, kind, size, mode }] of entries.entries()) {
    const path = join(root, ...names)
    mkdirSync(dirname(path), { recursive: true })
    rmSync(path, { force: true })
    if (kind === 'symlink') symlinkSync(`target ${version}`, path)
    else writeFileSync(path, Buffer.alloc(size, kind === 'zeros' ? 0 : `${version} ${i} `))
    if (kind === 'xattr') await host().setXattr(path, name('user.x'), name(`${i}`))
    if (kind !== 'symlink') chmodSync(path, mode)
    lutimesSync(path, 1, 1000 * version + i + 0.25)
  }
}

longTest('a copy equals its source, in both directions, onto new and existing folders', async (t) => {
  const { client, dir } = await setUp(t, '/')
  const versions = fc.array(fc.array(entry, { maxLength: 12, size: 'max' }), { minLength: 2, maxLength: 2 })
  let runs = 0
  const property = fc.property(versions, fc.boolean(), fc.boolean(), async (all, isUpdate, isSlow) => {
    const [local, top] = [isSlow ? slowHost() : host(), `/${runs++}`]
    const [source, back] = [join(dir, top, 'tree'), join(dir, top, 'back')]
    await client.mkdir(top)
    mkdirSync(back, { recursive: true })
    for (const [i, entries] of all.entries()) {
      await plantVersion(source, entries, i + 1)
      if (isUpdate) {
        assert.deepEqual(await update(local, client, source, `${top}/tree`), [])
        assert.deepEqual(await update(client, local, `${top}/tree`, `${back}/tree`), [])
      } else {
        await copy(local, client, [source], top)
        await copy(client, local, [`${top}/tree`], back)
      }
      const expected = await describe(local, source)
      assert.deepEqual(await describe(client, `${top}/tree`), expected)
      assert.deepEqual(await describe(local, `${back}/tree`), expected)
    }
  })
  await fc.assert(property, { numRuns: 25 })
  t.pass()
})

test('the number of calls depends on the folders, not on the files', async (t) => {
  const { client, dir } = await setUp(t)
  const files = { ...numbered(BATCH.files + 1, 'old'), ...numbered(40, 'old', 'sub/') }
  const source = plant(join(dir, 'tree'), files).slice(0, -1)
  mkdirSync(join(dir, 'back'))
  let calls: string[] = []
  const counted = watched(client, (call) => calls.push(call))
  const bounded = async (what: string, job: () => Promise<unknown>): Promise<void> => {
    calls = []
    await job()
    t.ok(calls.length <= 30, `${what}: ${calls.length} calls`)
  }
  for (const onto of ['new', 'existing']) {
    await bounded(`put onto ${onto}`, () => copy(host(), counted, [source], '/in'))
    await bounded(`get onto ${onto}`, () => copy(counted, host(), ['/in/tree'], join(dir, 'back')))
  }
  for (const path in files) files[path] = 'new'
  plant(source, files, 2000)
  const unknown = { acceptsOffers: false, mayLackContent: true, mayBeDamaged: true }
  const comparer = new Comparer({ host: host(), drive: counted, signal: COPY.signal, ...unknown })
  await bounded('put --update', () => update(host(), counted, source, '/in/tree', comparer))
  await bounded('put --update without changes', () => update(host(), counted, source, '/in/tree', comparer))
  await bounded('get --update', () => update(counted, host(), '/in/tree', join(dir, 'back/tree')))
  const named = Object.keys(numbered(40, '', `${source}/sub/`))
  await bounded('put of named files', () => copy(host(), counted, named, '/in'))
  t.alike(await describe(host(), join(dir, 'back/tree')), await describe(host(), source))
})

test('named files are copied as if one after the other', async (t) => {
  const [drive, dir] = [await newDrive(t), scratchDir(t)]
  plant(dir, { 'a/same': 'x'.repeat(100_000), 'b/same': 'last', early: '1', late: '2' })
  const sources = ['a/same', 'early', 'b/same', 'missing', 'late'].map((one) => join(dir, one))
  await t.exception(copy(host(), drive, sources, '/'), /missing: no such file/)
  t.alike([await namesIn({ drive }), await drive.fs.readFile('/same', 'utf8')], [['early', 'same'], 'last'])
})

test('a batch keeps holes, owners and the privacy of the files that it replaces', async (t) => {
  const { node, client, dir } = await setUp(t)
  const source = plant(join(dir, 'tree'), { secret: '1', sparse: '\0'.repeat(BATCH.bytes) })
  await copy(host(), client, [source], '/in')
  await node.drive.chmod('/in/tree/secret', 0o600)
  await node.drive.chown('/in/tree/sparse', 5, 6)
  await copy(host(), client, [source], '/in', { keepOwners: true })
  t.is((await node.drive.lstat('/in/tree/secret')).mode & 0o777, 0o600)
  t.is((await node.drive.lstat('/in/tree/sparse')).uid, statSync(`${source}sparse`).uid)
  const file = await node.drive.open('/in/tree/sparse')
  t.alike(await file.nextData!(0).finally(() => file.close()), { start: BATCH.bytes, end: BATCH.bytes })
  await copy(client, host(), ['/in/tree'], join(dir, 'back'))
  t.is(statSync(join(dir, 'back/sparse')).blocks, 0)
})

test('a file whose size has changed since the listing is copied whole', async (t) => {
  const { node, client, dir } = await setUp(t)
  for (const path of ['/in/grows', '/in/stays']) await node.drive.fs.writeFile(path, '1')
  client.readFiles = async (...args) => {
    await node.drive.fs.appendFile('/in/grows', '23')
    return Client.prototype.readFiles.apply(client, args)
  }
  await copy(client, host(), ['/in'], dir)
  t.alike(localFiles(join(dir, 'in')), { grows: '123', stays: '1' })
})

test('after a full disk or Ctrl-C, each file is old or new, and no temporary is left', async (t) => {
  const [drive, dir] = [await newDrive(t), scratchDir(t)]
  const source = plant(join(dir, 'tree'), numbered(10, 'old'))
  await copy(host(), drive, [source], '/')
  plant(source, numbered(10, 'new'))
  const contents = async (): Promise<string[]> =>
    (
      await Promise.all((await namesIn({ drive }, '/tree')).map((one) => drive.fs.readFile(`/tree/${one}`, 'utf8')))
    ).sort()

  const interrupt = new AbortController()
  const interrupted = watched(
    drive,
    (call, [path]) => call === 'lstat' && String(path) === '/tree/5' && interrupt.abort(),
  )
  t.is(await codeOf(() => copy(host(), interrupted, [source], '/', { signal: interrupt.signal })), 'EINTR')
  t.alike(await contents(), Array(10).fill('old'))

  let finished = 0
  const full = watched(drive, (call, [path]) => {
    if (call === 'utimes' && ++finished > 7) throw fail('ENOSPC', `${String(path)}: no space`)
  })
  await t.exception(copy(host(), full, [source], '/'), /\/tree\/\d: no space/)
  t.alike(await contents(), [...Array<string>(7).fill('new'), ...Array<string>(3).fill('old')])
})

test('a file does not replace a folder', async (t) => {
  const { node, client, dir } = await setUp(t)
  await node.drive.mkdir('/in/tree/clash', { recursive: true })
  await t.exception(copy(host(), client, [plant(join(dir, 'tree'), { clash: '1' })], '/in'), /clash is a folder, but/)
})

test('batches replace files under strong order', async (t) => {
  const [[drive], dir] = [await orderedDrives(t, 1), scratchDir(t)]
  for (const text of ['old', 'n'.repeat(20_000)]) {
    await copy(host(), drive, [plant(join(dir, 'tree'), { ...numbered(5, text), ...numbered(5, text, 'sub/') })], '/')
    t.alike(await describe(drive, '/tree'), await describe(host(), join(dir, 'tree')))
  }
})

test('a token for one folder reaches nothing else through a batch', async (t) => {
  const { node, client } = await setUp(t)
  const { drive } = node
  await drive.fs.writeFile('/secret', 'old')
  await drive.mkdir('/in/sub')
  await drive.symlink('../../secret', '/in/sub/link')
  await drive.symlink('/planted', '/in/sub/dangling')
  t.alike(await client.readFiles('/in/sub', [{ name: name('link'), size: 3 }]), [undefined])
  t.is(await codeOf(() => client.makeFiles('/in/sub', [small('dangling')])), 'EACCES')
  t.is(await codeOf(() => client.placeFiles('/in/sub', '/in', [{ name: name('link') }])), 'EACCES')
  t.is(await codeOf(() => client.makeFiles('/in', [small('../secret')], { replaces: true })), 'EINVAL')
  await client.makeFiles('/in/sub', [small('link')], { replaces: true })
  t.is((await drive.lstat('/in/sub/link')).type, 'file', 'the symlink itself is replaced')

  // The folder may become a symlink after the call has been permitted.
  await drive.symlink('/', '/in/swapped')
  const confined = scopedTo(drive, { folder: '/in' })
  t.is(await codeOf(() => lstatFiles(confined, '/in/swapped', [name('secret')])), 'EACCES')
  t.alike(await readFiles(confined, '/in/swapped', [{ name: name('secret'), size: 3 }]), [undefined])
  const errors = [
    ...(await makeFiles(confined, '/in/swapped', [small('new')])),
    ...(await makeFiles(confined, '/in/swapped', [small('secret')], { replaces: true })),
    ...(await placeFiles(confined, '/in/swapped', '/in', [{ name: name('secret') }])),
  ]
  t.alike(
    errors.map((error) => error?.code),
    Array(3).fill('EACCES'),
  )
  t.alike([await namesIn(node), await drive.fs.readFile('/secret', 'utf8')], [['in', 'secret'], 'old'])
})

test('a malformed or oversized batch is refused', async (t) => {
  const codeFor = (call: keyof typeof FILE_BATCH_CALLS, list: unknown): Promise<string> => {
    const [argument, field] = fieldsOf(FILE_BATCH_CALLS[call]).find(([one]) => one === 'files' || one === 'names')!
    return codeOf(() => field.unpack(list, argument, { payload: Buffer.alloc(0) } as Incoming))
  }
  const valid = { lstatFiles: [], readFiles: [0], makeFiles: [0o644, 1, 1, 0], placeFiles: [] }
  for (const call of Object.keys(valid) as (keyof typeof valid)[]) {
    const good = ['a', ...valid[call]]
    t.is(await codeFor(call, Array(BATCH.files).fill(good)), 'none', call)
    // U+012F and U+012E have the low bytes of a slash and a dot.
    const badNames = ['', '.', '..', 'a/b', 'a\0', 'a\u012fb', '\u012e\u012e', 5].map((one) => [[one, ...valid[call]]])
    for (const list of [...badNames, Array(BATCH.files + 1).fill(good), ['a'], [null], undefined])
      t.is(await codeFor(call, list), 'EINVAL', call)
  }
  for (const values of [
    [1, 1, 1, -1],
    [1, 1, 1, 5],
    [1, 1],
    [1, 1, 1, 0, 5],
    [1, 1, 1, 0, -1, 0],
    [0.5, 1, 1, 0],
  ])
    t.is(await codeFor('makeFiles', [['a', ...values]]), 'EINVAL', values.join())
  t.is(
    await codeFor('readFiles', [
      ['a', BATCH.bytes],
      ['b', 1],
    ]),
    'EINVAL',
  )
})

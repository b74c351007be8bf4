/** Symlinks behave as on the mount, and no request destroys data through a symlink or a hard link. */
import test from 'brittle'
import { fail } from '../../lib/errors.js'
import { form, httpNode } from '../helpers/http.js'
import { contents, davNode, fill, LOCK, setting, type AnyNode } from '../helpers/webdav.js'

const FILES = {
  '/2026/trip/photo': 'photo',
  '/current': '-> 2026',
  '/trip': '-> 2026/trip',
  '/real': 'old',
  '/shortcut': '-> real',
}
const SERVERS = [
  ['WebDAV', davNode, ''],
  ['HTTP', httpNode, '/files'],
] as const

function relocator(node: AnyNode, prefix: string): (method: string, from: string, to: string) => Promise<number> {
  return async (method, from, to) =>
    (await node.ask(method, prefix + from, { headers: { destination: prefix + to } })).status
}

for (const [name, start, prefix] of SERVERS) {
  test(`${name}: moving or copying something onto itself by another path changes nothing`, async (t) => {
    const node = await start(t)
    await fill(node.drive, FILES)
    const pairs = [
      ['/2026/trip', '/current/trip'],
      ['/current/trip', '/2026/trip'],
      ['/2026/trip/photo', '/trip/photo'],
      ['/trip/photo', '/2026'],
      ['/2026', '/current/trip/inner'],
      ['/shortcut', '/real'],
      ['/trip', '/2026'],
      ['/trip', '/current/trip'],
      ['/2026/trip', '/2026//trip/'],
      ['/current/trip', '/'],
    ]
    for (const method of ['MOVE', 'COPY']) {
      for (const [from, to] of pairs) {
        const status = await relocator(node, prefix)(method, from, to)
        t.ok(status === 200 || (status >= 400 && status < 500), `${method} ${from} ${to}: ${status}`)
        t.alike(await contents(node.drive), FILES)
      }
    }
  })

  test(`${name}: PUT and COPY write through a symlink, MOVE and DELETE act on the symlink`, async (t) => {
    const node = await start(t)
    const relocate = relocator(node, prefix)
    await fill(node.drive, { ...FILES, '/d/chain': '-> ../shortcut', '/dangling': '-> d/new', '/other': 'other' })
    for (const body of ['x'.repeat(200_000), 'small']) {
      await node.ask('PUT', `${prefix}/d/chain`, { body })
      t.ok((await contents(node.drive))['/real'] === body)
    }
    t.is((await node.ask('PUT', `${prefix}/dangling`, { body: 'new' })).status, 201)
    await relocate('COPY', '/other', '/shortcut')
    await relocate('MOVE', '/other', '/d/chain')
    await relocate('MOVE', '/shortcut', '/renamed')
    const etag = String((await node.ask('GET', `${prefix}/dangling`)).headers.etag)
    t.is((await node.ask('DELETE', `${prefix}/dangling`, { headers: { 'if-match': etag } })).status, 204)
    for (const path of ['/current/', '/trip']) await node.ask('DELETE', `${prefix}${path}?recursive=true`)
    t.alike(await contents(node.drive), {
      '/2026/trip/photo': 'photo',
      '/real': 'other',
      '/renamed': '-> real',
      '/d/chain': 'other',
      '/d/new': 'new',
    })
  })

  test(`${name}: a write is refused through a symlink that loops or leads out of the drive`, async (t) => {
    const node = await start(t)
    const files = { '/etc/hosts': 'backup', '/absolute': '-> /etc/hosts', '/up': '-> ../etc/hosts', '/loop': '-> loop' }
    await fill(node.drive, files)
    for (const path of ['/absolute', '/up', '/loop']) {
      t.is((await node.ask('PUT', prefix + path, { body: 'x' })).status, 409, path)
    }
    t.alike(await contents(node.drive), files)
    t.is((await node.ask('DELETE', `${prefix}/loop`)).status, 204)
  })

  test(`${name}: a MOVE between two hard links leaves the destination`, async (t) => {
    const node = await start(t)
    await fill(node.drive, { '/a': 'content' })
    await node.drive.link('/a', '/b')
    await relocator(node, prefix)('MOVE', '/a', '/b')
    t.alike(await contents(node.drive), { '/b': 'content' })
  })

  test(`${name}: the conditions of MOVE and COPY hold`, async (t) => {
    const node = await start(t)
    await fill(node.drive, { '/a': 'a', '/b': 'b' })
    const cases = [
      [412, { 'if-match': '"other"' }],
      [412, { overwrite: 'f' }],
      [400, { overwrite: 'no' }],
      [400, { destination: `${prefix}/b#2` }],
    ] as const
    for (const method of ['MOVE', 'COPY']) {
      for (const [status, more] of cases) {
        const headers = { destination: `${prefix}/b`, ...more }
        t.is((await node.ask(method, `${prefix}/a`, { headers })).status, status)
      }
    }
    t.alike(await contents(node.drive), { '/a': 'a', '/b': 'b' })
  })
}

test('HTTP: uploads replace the target of a symlink, and a copy never goes into a linked folder', async (t) => {
  const node = await httpNode(t)
  await fill(node.drive, { ...FILES, '/photo': 'other' })
  await node.ask('POST', '/upload?replace=true', form([{ name: 'shortcut', data: 'form' }]))
  t.is((await contents(node.drive))['/real'], 'form')
  const headers = {
    'tus-resumable': '1.0.0',
    'upload-length': '3',
    'content-type': 'application/offset+octet-stream',
    'upload-metadata': `filename ${btoa('shortcut')}`,
  }
  await node.ask('POST', '/uploads?replace=true', { headers, body: 'tus' })
  t.is(await relocator(node, '/files')('COPY', '/photo', '/trip'), 409)
  t.is((await node.ask('POST', '/api/rename', { body: { from: '/shortcut', to: '/real' } })).status, 400)
  t.alike(await contents(node.drive), { ...FILES, '/photo': 'other', '/real': 'tus' })
})

test('WebDAV: a MOVE or COPY that fails keeps the destination', async (t) => {
  const node = await davNode(t)
  const { drive } = node
  const files = { '/from/a': 'a', '/to/b': 'b', '/file': 'c' }
  await fill(drive, files)
  const rename = drive.rename.bind(drive)
  for (const method of ['MOVE', 'COPY']) {
    for (const [source, destination] of [
      ['/from', '/to'],
      ['/file', '/to'],
      ['/from', '/file'],
    ]) {
      drive.rename = (from, to) => {
        if (to.toString() !== destination) return rename(from, to)
        drive.rename = rename
        return Promise.reject(fail('ENOSPC', 'the disk is full'))
      }
      t.is(await relocator(node, '')(method, source, destination), 507)
      t.alike(await contents(drive), files)
    }
  }
  t.is(await relocator(node, '')('MOVE', '/from', '/to'), 204)
  t.alike(await contents(drive), { '/to/a': 'a', '/file': 'c' })
})

test('WebDAV: copies, properties and locks are those of the target of a symlink', async (t) => {
  const node = await davNode(t)
  await fill(node.drive, FILES)
  await relocator(node, '')('COPY', '/shortcut', '/2026/copy')
  t.is((await contents(node.drive))['/2026/copy'], 'old')
  await node.ask('PROPPATCH', '/shortcut', { body: setting('<lastmodified>1000</lastmodified><W:note>kept</W:note>') })
  t.is((await node.drive.stat('/real')).mtimeMs, 1_000_000)
  t.ok((await node.ask('PROPFIND', '/real')).body.includes('kept'))

  const token = String((await node.ask('LOCK', '/trip/photo', { body: LOCK })).headers['lock-token'])
  t.is((await node.ask('PUT', '/2026/trip/photo', { body: 'x' })).status, 423)
  t.is((await node.ask('DELETE', '/current/trip')).status, 423)
  t.is((await node.ask('LOCK', '/current/trip/photo', { body: LOCK })).status, 423)
  t.ok((await node.ask('PROPFIND', '/current/trip', { headers: { depth: '1' } })).body.includes(token.slice(1, -1)))
  t.is((await node.ask('PUT', '/trip/photo', { headers: { if: `(${token})` }, body: 'x' })).status, 204)
  t.is((await node.ask('UNLOCK', '/trip/photo', { headers: { 'lock-token': token } })).status, 204)
})

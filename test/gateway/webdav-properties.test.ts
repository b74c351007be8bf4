/** A WebDAV property that is answered with 200 has taken effect; all others are refused. */
import test from 'brittle'
import { createHash } from 'node:crypto'
import { davNode, fill, hrefsIn, setting, type AnyNode } from '../helpers/webdav.js'

const TIME_MS = Date.UTC(2018, 10, 6, 11, 7, 3)
const DATE = new Date(TIME_MS).toUTCString()

async function patch(node: AnyNode, properties: string): Promise<number[]> {
  const { body } = await node.ask('PROPPATCH', '/f', { body: setting(properties) })
  return [...body.toString().matchAll(/HTTP\/1.1 (\d+)/g)].map(([, status]) => Number(status))
}

async function find(node: AnyNode, content: string): Promise<string> {
  return (await node.ask('PROPFIND', '/f', { body: `<propfind xmlns="DAV:">${content}</propfind>` })).body.toString()
}

test('properties set the times and the mode of a file', async (t) => {
  const node = await davNode(t)
  await fill(node.drive, { '/f': 'x' })
  const times = [
    ['lastmodified', TIME_MS / 1000],
    ['lastmodified', DATE],
    ['W:Win32LastModifiedTime', DATE],
  ]
  for (const [name, value] of times) {
    await node.drive.utimes('/f', 5000, 5000)
    t.alike(await patch(node, `<${name}>${value}</${name}>`), [200])
    const { atimeMs, mtimeMs } = await node.drive.stat('/f')
    t.alike([atimeMs, mtimeMs], [5000, TIME_MS])
  }
  t.ok((await find(node, '<prop><lastmodified/></prop>')).includes(DATE))
  await patch(node, `<W:Win32LastAccessTime>${DATE}</W:Win32LastAccessTime><A:executable>T</A:executable>`)
  const { atimeMs, mode } = await node.drive.stat('/f')
  t.alike([atimeMs, mode & 0o777], [TIME_MS, 0o755])
  await node.ask('PUT', '/f', { body: 'newer' })
  t.absent((await find(node, '<allprop/>')).includes(DATE), 'no stale copy of the time is reported')
})

test('a property that cannot take effect is refused, and the others of the request with it', async (t) => {
  const node = await davNode(t)
  await fill(node.drive, { '/f': 'x' })
  const cases = [
    [403, '<displayname>other</displayname>'],
    [403, `<getlastmodified>${DATE}</getlastmodified>`],
    [409, '<lastmodified>soon 1</lastmodified>'],
    [409, `<lastmodified>${'9'.repeat(400)}</lastmodified>`],
    [409, '<A:executable>yes</A:executable>'],
    [507, `<W:long>${'x'.repeat(70_000)}</W:long>`],
  ] as const
  for (const [status, property] of cases) {
    t.alike(await patch(node, `${property}<W:Win32LastModifiedTime>${DATE}</W:Win32LastModifiedTime>`), [status, 424])
  }
  t.not((await node.drive.stat('/f')).mtimeMs, TIME_MS)
})

test('X-OC-Mtime is honoured or refused', async (t) => {
  const node = await davNode(t)
  for (const seconds of [0, -86_400, 1.5]) {
    await node.ask('PUT', '/f', { headers: { 'x-oc-mtime': String(seconds) }, body: 'x' })
    t.is((await node.drive.stat('/f')).mtimeMs, seconds * 1000)
  }
  for (const time of ['Infinity', '1e300', 'now']) {
    t.is((await node.ask('PUT', '/f', { headers: { 'x-oc-mtime': time }, body: 'x' })).status, 400)
  }
})

test('a PUT that does not match its checksum changes nothing', async (t) => {
  const node = await davNode(t)
  const sum = (algorithm: string, body: string, encoding: 'hex' | 'base64') =>
    createHash(algorithm).update(body).digest(encoding)
  for (const body of ['small', 'large'.repeat(400_000)]) {
    const forms = [
      (of: string) => ({ 'content-md5': sum('md5', of, 'base64') }),
      (of: string) => ({ 'oc-checksum': `SHA1:${sum('sha1', of, 'hex')}` }),
      (of: string) => ({ 'repr-digest': `sha-256=:${sum('sha256', of, 'base64')}:` }),
    ]
    for (const headersOf of forms) {
      await node.ask('PUT', '/f', { body: 'x' })
      t.is((await node.ask('PUT', '/f', { headers: headersOf('other'), body })).status, 400)
      t.is((await node.drive.stat('/f')).size, 1)
      t.is((await node.ask('PUT', '/f', { headers: headersOf(body), body })).status, 204)
    }
  }
  t.is((await node.ask('PUT', '/f', { headers: { 'oc-checksum': 'ADLER32:00790079' }, body: 'x' })).status, 400)
})

test('attributes keep their namespaces, and allprop includes what is asked for', async (t) => {
  const node = await davNode(t)
  await fill(node.drive, { '/f': 'x' })
  await patch(node, '<W:note A:by="a" W:by="w">text</W:note>')
  const found = await find(node, '<allprop/><include><lastmodified/><getetag/></include>')
  t.ok(found.includes('xmlns:A="http://apache.org/dav/props/" A:by="a"') && found.includes('<D:lastmodified>'))
  t.is(found.split('<D:getetag>').length, 2)
})

test('a listing survives any date, broken symlinks, stored garbage and odd property names', async (t) => {
  const node = await davNode(t)
  const { drive } = node
  await fill(drive, { '/f': 'x', '/late': 'x', '/dangling': '-> none', '/loop': '-> loop' })
  await drive.utimes('/f', -9e18, -9e18)
  await drive.utimes('/late', 9e18, 9e18)
  await drive.setXattr('/f', Buffer.from('user.webdav'), Buffer.from('{"{}a":"<?xml version=\\"1.0\\"?><a/>"}'))
  const listing = await node.ask('PROPFIND', '/', { headers: { 'content-type': '' } })
  t.alike(hrefsIn(listing).sort(), ['/', '/f', '/late'])
  t.is(listing.body.toString().split('<?xml').length, 2)
  t.is((await node.ask('GET', '/late')).headers['last-modified'], 'Fri, 31 Dec 9999 23:59:59 GMT')
  t.ok((await find(node, '<prop><constructor/><valueOf/><__proto__/></prop>')).includes('404 Not Found'))
  t.alike(node.faults, [])
})

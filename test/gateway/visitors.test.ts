/** A link or a token for one folder gives access to what its page shows, and to nothing else. */
import test from 'brittle'
import { connect } from '../../lib/client/connect.js'
import { createToken } from '../../lib/gateway/tokens.js'
import { httpNode, namesIn, type Node } from '../helpers/http.js'
import { keysFor, s3Node } from '../helpers/s3-gateway.js'
import { davNode, fill } from '../helpers/webdav.js'

async function linkTo(node: Node, body: object): Promise<string> {
  return (await node.ask('POST', '/shares', { body })).json<{ address: string }>().address
}

test('a link and an archive leave out the trash and unfinished uploads', async (t) => {
  const node = await httpNode(t)
  const hidden = [
    '/.Trash-1000/files/a',
    '/.Trash/1000/files/a',
    '/.dfs-uploads/a',
    '/d/.dfs-copy-1/a',
    '/d/.Trash-0/a',
  ]
  await fill(node.drive, Object.fromEntries(hidden.map((path) => [path, 'private'])))
  await fill(node.drive, { '/d/.profile': 'shown', '/d/link': '-> target' })
  const link = await linkTo(node, { path: '/' })
  for (const path of [`${link}/archive`, `${link}/archive?path=/d`, '/archive?path=/']) {
    const { body } = await node.ask('GET', path)
    t.alike([body.includes('shown'), body.includes('private')], [true, false], path)
    t.is(body.includes('target'), !path.startsWith(link), 'only a link leaves out symlinks')
  }
  for (const path of hidden)
    for (const route of ['/files', '/archive?path='])
      t.is((await node.ask('GET', link + route + path)).status, 404, route + path)
  const { entries } = (await node.ask('GET', `${link}/files/d`)).json<{ entries: { name: string }[] }>()
  t.alike(
    entries.map(({ name }) => name),
    ['.profile'],
  )
})

test('an upload link neither writes into a git directory nor makes one', async (t) => {
  const node = await httpNode(t)
  const files = ['/w/.git/hooks/a', '/w/refs/a', '/bare/HEAD', '/bare/refs/heads/a', '/later/hooks/a', '/later/refs/a']
  await fill(node.drive, Object.fromEntries(files.map((path) => [path, ''])))
  for (const path of ['/w/.git', '/w/.git/hooks', '/bare', '/bare/refs/heads'])
    t.is((await node.ask('POST', '/shares', { body: { path, upload: true } })).status, 403, path)
  const put = async (link: string, name: string): Promise<number> =>
    (await node.ask('PUT', `${link}/files/${name}`, { body: 'x' })).status
  t.is(await put(await linkTo(node, { path: '/w/refs', upload: true }), 'b'), 204, 'a work tree accepts uploads')

  const top = await linkTo(node, { path: '/later', upload: true })
  for (const name of ['HEAD', 'a.db-wal']) t.is(await put(top, name), 204)
  t.alike(await namesIn(node, '/later'), ['HEAD.upload', 'a.db-wal.upload', 'hooks', 'refs'])
  const hooks = await linkTo(node, { path: '/later/hooks', upload: true })
  await fill(node.drive, { '/later/HEAD': '' })
  t.is(await put(hooks, 'post-update'), 403, 'the folder has become part of a repository')
  t.alike(await namesIn(node, '/later/hooks'), ['a'])
})

async function replace({ drive }: Pick<Node, 'drive'>, folder: string): Promise<void> {
  await drive.rename(folder, '/former')
  await fill(drive, { [`${folder}/a`]: 'private' })
}

test('a token, its login and its open connection do not open a folder that takes the name', async (t) => {
  const node = await httpNode(t)
  await fill(node.drive, { '/in/a': 'shown' })
  const folderId = (await node.drive.folderId('/in'))!
  const [used, unused] = [undefined, folderId].map(
    (id) => createToken(node.access, { folder: '/in', folderId: id }).secret,
  )
  const login = await node.ask('POST', '/session', { body: { secret: used } })
  const remote = await connect(`http://${node.server.address}`, { token: used })
  t.teardown(() => remote.close())
  t.is(await remote.fs.readFile('/in/a', 'utf8'), 'shown')
  const cookie = login.headers['set-cookie']![0].split(';')[0]
  const statuses = async (): Promise<number[]> => {
    const found = new Set<number>()
    for (const headers of [{ cookie }, ...[used, unused].map((secret) => ({ authorization: `Bearer ${secret}` }))])
      for (const path of [
        '/files/in/a',
        '/files/in',
        '/archive?path=/in',
        '/find?words=a&path=/in',
        '/api/stat?path=/in/a',
      ])
        found.add((await node.ask('GET', path, { headers })).status)
    return [...found]
  }
  await replace(node, '/in')
  t.alike(await statuses(), [403])
  await t.exception(remote.fs.readFile('/in/a'), /replaced/)
  await node.drive.rename('/in', '/other')
  await node.drive.rename('/former', '/in')
  t.alike(await statuses(), [200], 'its own folder is back')
})

test('neither does a token for WebDAV or S3', async (t) => {
  const dav = await davNode(t)
  await fill(dav.drive, { '/in/a': 'shown' })
  const headers = { authorization: `Bearer ${createToken(dav.access, { folder: '/in' }).secret}` }
  t.is((await dav.ask('GET', '/in/a', { headers })).status, 200)
  await replace(dav, '/in')
  for (const method of ['GET', 'PROPFIND']) t.is((await dav.ask(method, '/in/a', { headers })).status, 403)

  const node = await s3Node(t)
  const keys = keysFor(node.access, { folder: '/bucket/in' })
  await node.ok('PUT', '/bucket')
  for (const round of ['first', 'after the prefix was empty']) {
    await node.ok('PUT', '/bucket/in/a', { body: 'shown' })
    t.is((await node.s3('GET', '/bucket/in/a', { keys })).status, 200, round)
    await node.ok('DELETE', '/bucket/in/a')
  }
  await replace(node, '/bucket/in')
  for (const path of ['/bucket/in/a', '/bucket?prefix=in/']) t.is((await node.s3('GET', path, { keys })).status, 403)
})

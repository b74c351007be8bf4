/** A link or a token for one folder gives access to what its page shows, and to nothing else. */
import test from 'brittle'
import { httpNode, namesIn, type Node } from '../helpers/http.js'
import { fill } from '../helpers/webdav.js'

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

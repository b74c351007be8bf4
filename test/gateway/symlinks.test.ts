/** A folder token cannot escape its folder, even if a subfolder is replaced by a symlink after it was checked. */
import test from 'brittle'
import { connect } from '../../lib/client/connect.js'
import { readFile, writeFile } from '../../lib/client/whole-file.js'
import { createToken } from '../../lib/gateway/tokens.js'
import { form, httpNode, namesIn, type Node } from '../helpers/http.js'

/** Makes `/in/d` a folder that turns into a symlink to `/secret` right after it is checked. */
async function swap({ drive }: Node): Promise<void> {
  await drive.rm('/in', { recursive: true, force: true })
  await drive.mkdir('/in/d', { recursive: true })
  await writeFile(drive, '/in/d/a', 'inside')
  const lstat = drive.lstat.bind(drive)
  drive.lstat = async (path) => {
    const stats = await lstat(path)
    if (path.toString() === '/in/d') {
      drive.lstat = lstat
      await drive.rename('/in/d', '/in/away')
      await drive.symlink('/secret', '/in/d')
    }
    return stats
  }
}

test('what is swapped after the check leads nowhere', async (t) => {
  const node = await httpNode(t)
  const { drive, access } = node
  await drive.mkdir('/secret')
  await writeFile(drive, '/secret/a', 'secret')
  const { secret } = createToken(access, { folder: '/in', mayWrite: true })
  const headers = { authorization: `Bearer ${secret}` }
  const named = { 'upload-metadata': `filename ${Buffer.from('new').toString('base64')}` }
  const tus = { ...headers, ...named, 'tus-resumable': '1.0.0', 'upload-length': '0' }
  const part = form([{ name: 'new', data: 'x' }])
  const cases: [string, string, object?][] = [
    ['GET', '/files/in/d/a'],
    ['GET', '/files/in/d/'],
    ['DELETE', '/files/in/d/a'],
    ['PUT', '/files/in/d/new', { body: 'x' }],
    ['PUT', '/files/in/d/e/f/new?parents=true', { body: 'x' }],
    ['COPY', '/files/in/d/a', { headers: { ...headers, destination: '/files/in/copy' } }],
    ['MOVE', '/files/in/d/a', { headers: { ...headers, destination: '/files/in/moved' } }],
    ['POST', '/upload?to=/in/d', { ...part, headers: { ...headers, ...part.headers } }],
    ['POST', '/uploads?to=/in/d', { headers: tus }],
    ['GET', '/api/stat?path=/in/d/a'],
    ['GET', '/api/chunks?path=/in/d/a'],
    ['POST', '/api/remove', { body: { path: '/in/d/a' } }],
    ['POST', '/api/mkdir', { body: { path: '/in/d/e/f', parents: true } }],
    ['POST', '/api/copy', { body: { from: '/in/d/a', to: '/in/copy' } }],
  ]
  for (const [method, path, question] of cases) {
    await swap(node)
    const { status, body } = await node.ask(method, path, { headers, ...question })
    t.ok(status >= 400 && status < 500, `${method} ${path}: ${status} ${body.toString().slice(0, 100)}`)
    t.absent(body.includes('secret'))
    t.alike(await namesIn(node, '/secret'), ['a'])
  }

  const remote = await connect(`http://${node.server.address}`, { token: secret })
  t.teardown(() => remote.close())
  const calls = [
    () => readFile(remote, '/in/d/a'),
    () => writeFile(remote, '/in/d/new', 'x'),
    () => remote.rm('/in/d/a'),
    () => remote.mkdir('/in/d/e/f', { recursive: true }),
    () => remote.opendir('/in/d')[Symbol.asyncIterator]().next(),
  ]
  for (const call of calls) {
    await swap(node)
    await t.exception(call(), /token/)
    t.alike(await namesIn(node, '/secret'), ['a'])
  }
  t.is((await readFile(drive, '/secret/a')).toString(), 'secret')
  t.alike(node.faults, [])
})

test('within its folder a token does all that it may', async (t) => {
  const node = await httpNode(t)
  const { drive, access } = node
  await drive.mkdir('/in/d', { recursive: true })
  await writeFile(drive, '/in/d/a', 'a')
  await drive.symlink('a', '/in/d/link')
  const { secret } = createToken(access, { folder: '/in', mayWrite: true })
  const headers = { authorization: `Bearer ${secret}` }
  const to = (destination: string) => ({ headers: { ...headers, destination } })
  t.is((await node.ask('PUT', '/files/in/x/y/new?parents=true', { headers, body: 'new' })).status, 201)
  t.is((await node.ask('PUT', '/files/in/x/y/other?parents=true', { headers, body: 'other' })).status, 201)
  t.is((await node.ask('COPY', '/files/in/d', to('/files/in/copy'))).status, 201)
  t.is((await node.ask('MOVE', '/files/in/x', to('/files/in/copy/x'))).status, 201)
  t.is((await node.ask('DELETE', '/files/in/d?recursive=true', { headers })).status, 204)
  t.alike(await namesIn(node, '/in/copy'), ['a', 'link', 'x'])
  t.alike(await namesIn(node, '/in/copy/x/y'), ['new', 'other'])
  t.is((await drive.readlink('/in/copy/link')).toString(), 'a')

  const remote = await connect(`http://${node.server.address}`, { token: secret })
  t.teardown(() => remote.close())
  await remote.fs.cp('/in/copy/x', '/in/again', { recursive: true })
  await remote.fs.appendFile('/in/again/y/new', '!')
  t.is(await remote.fs.readFile('/in/again/y/new', 'utf8'), 'new!')
  t.is(await remote.fs.realpath('/in/again/y/../y/new'), '/in/again/y/new')
  t.alike(node.faults, [])
})

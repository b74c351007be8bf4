/** The parts of the HTTP server that the web page relies on to survive renames, and to manage logins. */
import test from 'brittle'
import { readFile, writeFile } from '../../lib/client/whole-file.js'
import { createToken, TokenBook, type TokenOptions } from '../../lib/gateway/tokens.js'
import { followTrail, trailOf } from '../../lib/gateway/trail.js'
import { withoutFlags } from '../../lib/util/without-flags.js'
import { httpNode, namesIn } from '../helpers/http.js'

test('a trail follows renames, but not past an editor, into the trash or out of its scope', async (t) => {
  const { drive } = await httpNode(t)
  for (const folder of ['/a/b', '/.Trash-0']) await drive.mkdir(folder, { recursive: true })
  await writeFile(drive, '/a/b/c', '')
  const path = Buffer.from('/a/b/c')
  const trail = trailOf(drive, path)
  const now = (scope = '/'): string => followTrail(drive, path, trail, scope).toString()
  await drive.rename('/a/b', '/d')
  await drive.mkdir('/a/b')
  t.alike([now(), now('/a')], ['/d/c', '/a/b/c'])
  await drive.rename('/d/c', '/d/c~')
  t.is(now(), '/d/c~')
  await writeFile(drive, '/d/c', '')
  t.is(now(), '/d/c')
  await drive.rename('/d', '/.Trash-0/d')
  t.is(now(), '/a/b/c')
  t.is(followTrail(drive, path, ['', 'f'.repeat(48), 'x'], '/').toString(), '/a/b/c')
})

test('a write in place keeps the file, and leaves it alone if its condition fails', async (t) => {
  const node = await httpNode(t)
  const { drive } = node
  await writeFile(drive, '/log', 'a long first line\n')
  const appender = await drive.open('/log', 'a')
  const { etag } = (await node.ask('HEAD', '/files/log')).headers
  await appender.write(0, Buffer.from('second\n'))
  const put = async (body: Buffer, headers = {}): Promise<number> =>
    (await node.ask('PUT', '/files/log?inPlace=true', { body, headers })).status
  t.is(await put(Buffer.from('late'), { 'if-match': etag }), 412)
  for (const body of [Buffer.from('short\n'), Buffer.alloc(0), Buffer.alloc(9 << 20, 'large')]) {
    t.is(await put(body), 200)
    await appender.write(0, Buffer.from('more\n'))
    t.ok((await readFile(drive, '/log')).equals(Buffer.concat([body, Buffer.from('more\n')])))
  }
  await appender.close()
  t.alike(await namesIn(node), ['log'])
  t.alike((await drive.fsck()).problems, [])
})

test('a browser can end only the logins that it has let in, unless it comes from dfs web', async (t) => {
  const node = await httpNode(t)
  const book = new TokenBook(node.access)
  const logIn = (name: string, options: TokenOptions) => {
    const login = createToken(node.access, { mayWrite: true, kind: 'login', ...options })
    const { secret, token } = book.logIn(login.secret, { name, isSecure: true })!
    const ask = (method: string, path: string) =>
      node.visit(method, path, { headers: { authorization: `Bearer ${secret}` } })
    return { ask, id: token.id, maker: book.find(secret) }
  }
  const owner = logIn('owner', { isOwner: true })
  const phone = logIn('phone', { maker: owner.maker })
  const guest = logIn('guest', { maker: phone.maker, folder: '/guests' })
  const seenBy = async ({ ask }: typeof owner): Promise<string> =>
    (await ask('GET', '/logins'))
      .json<{ name: string }[]>()
      .map(({ name }) => name)
      .join()
  t.alike([await seenBy(owner), await seenBy(phone)], ['owner,phone,guest', 'phone,guest'])
  t.is((await guest.ask('GET', '/logins')).status, 403)
  t.is((await phone.ask('DELETE', `/logins/${owner.id}`)).status, 404)
  t.is((await owner.ask('DELETE', `/logins/${phone.id}`)).status, 204)
  t.is((await guest.ask('GET', '/session')).status, 401)
})

test('the page drops advice that names flags', (t) => {
  for (const [message, shown] of [
    ['/a already exists; use --force to replace it', '/a already exists'],
    ['/a: it is missing; connect the device, or use --force anyway', '/a: it is missing; connect the device'],
    ['/a exists; use --to for a path, --force to replace it, or --at TIME', '/a exists'],
    ['/a --b is busy; close it, or wait', '/a --b is busy; close it, or wait'],
  ])
    t.is(withoutFlags(message), shown)
})

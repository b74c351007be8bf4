/** `drive.watch` and `drive.fs.watch`, in the drive's process and through a connection. */
import test from 'brittle'
import { join } from 'node:path'
import type { DriveApi, Watch } from '../../lib/api.js'
import { connect } from '../../lib/client/connect.js'
import { MAX_CALLS } from '../../lib/client/protocol.js'
import { Drive } from '../../lib/drive.js'
import { createToken, revokeToken } from '../../lib/gateway/tokens.js'
import { WatchBuffer } from '../../lib/node-fs/watch-buffer.js'
import { httpNode, tokenOf } from '../helpers/http.js'
import { codeOf, scratchDir } from '../helpers/scratch.js'

/** The events up to and without the one for the name `last`. */
async function eventsBefore(watch: Watch, last: string): Promise<string[]> {
  const found: string[] = []
  for (;;) {
    for (const { type, name } of await watch.next()) {
      if (String(name) === last) return found
      found.push(`${type} ${String(name)}`)
    }
  }
}

test('a watch is told of each change, however short-lived', async (t) => {
  const { drive, server, access, faults } = await httpNode(t)
  const remote = await connect(`http://${server.address}`, { token: tokenOf(access) })
  t.teardown(() => remote.close())
  for (const api of [drive, remote] as DriveApi[]) {
    await drive.mkdir('/w/sub', { recursive: true })
    await drive.fs.writeFile('/w/sub/file', '')
    const [flat, deep] = [await api.watch('/w'), await api.watch('/w', { recursive: true })]
    const own = await api.watch('/w/sub/file')
    await drive.mkdir('/w/brief')
    await drive.rm('/w/brief', { recursive: true })
    await drive.fs.appendFile('/w/sub/file', '1')
    await drive.rename('/w/sub/file', '/outside')
    await drive.fs.appendFile('/outside', '2')
    await drive.mkdir('/w/end')
    t.alike(await eventsBefore(flat, 'end'), ['rename brief', 'rename brief'])
    t.alike(await eventsBefore(deep, 'end'), ['rename brief', 'rename brief', 'change sub/file', 'rename sub/file'])
    const events = await own.next()
    if (events.length < 2) events.push(...(await own.next()))
    t.alike(
      events.map(({ type, name }) => `${type} ${String(name)}`),
      ['change file', 'rename file'],
    )

    await drive.rename('/w', '/elsewhere')
    await drive.mkdir('/elsewhere/unseen')
    await drive.mkdir('/w/end', { recursive: true })
    t.alike(await eventsBefore(flat, 'end'), ['rename w', 'rename w'], 'a watch stays with its path')
    for (const watch of [flat, deep, own]) await watch.close()
    t.alike(await flat.next(), [])
    for (const path of ['/w', '/elsewhere']) await drive.rm(path, { recursive: true })
  }
  t.absent(drive.posix.watchers.isAny(null), 'closed watches are removed')

  const many = await Promise.all(Array.from({ length: 2 * MAX_CALLS }, () => remote.watch('/')))
  await remote.mkdir('/new')
  t.is((await Promise.all(many.map((watch) => watch.next()))).flat().length, many.length, 'watches do not block calls')
  t.alike(faults, [])
})

test('a token watches only its folder, and only until it is revoked', async (t) => {
  const { drive, server, access } = await httpNode(t)
  for (const path of ['/in/sub', '/out']) await drive.mkdir(path, { recursive: true })
  const { secret: token } = createToken(access, { name: 'guest', folder: '/in' })
  const remote = await connect(`http://${server.address}`, { token })
  t.teardown(() => remote.close())
  t.is(await codeOf(() => remote.watch('/out')), 'EACCES')
  const [top, sub] = [await remote.watch('/in', { recursive: true }), await remote.watch('/in/sub')]
  await drive.rm('/in/sub', { recursive: true })
  await drive.symlink('/out', '/in/sub')
  await drive.mkdir('/out/secret')
  await drive.mkdir('/in/end')
  t.alike(await eventsBefore(top, 'end'), ['rename sub', 'rename sub'])
  t.alike(new Set((await sub.next()).map(({ name }) => String(name))), new Set(['sub']))
  revokeToken(access, 'guest')
  await drive.mkdir('/in/later')
  t.is(await codeOf(() => top.next()), 'EACCES')
})

test('a watch fails when its drive is closed', async (t) => {
  const drive = await Drive.create(join(scratchDir(t), 'store'))
  const next = drive.fs.watch('/')[Symbol.asyncIterator]().next()
  const failed = t.exception(next, /the drive was closed/)
  await drive.fs.stat('/')
  await drive.close()
  await failed
})

test('a reader that falls behind is told that events were lost', async (t) => {
  const buffer = new WatchBuffer(() => {})
  for (let i = 0; i < 20_000; i++) buffer.push({ type: 'rename', name: Buffer.from(String(i)) })
  const events = await buffer.next()
  t.alike([events.length, events.at(-1)], [16_385, { type: 'rename', name: null }])
})

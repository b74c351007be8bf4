/** When conditional requests race on the HTTP and WebDAV servers of two devices, exactly one wins. */
import test, { type Assert } from 'brittle'
import { IncomingMessage, ServerResponse } from 'node:http'
import { Socket } from 'node:net'
import type { Drive } from '../../lib/drive.js'
import type { DfsError } from '../../lib/errors.js'
import { AccessFile } from '../../lib/gateway/access-file.js'
import { holdPaths } from '../../lib/gateway/path-locks.js'
import { serveHttp } from '../../lib/gateway/server.js'
import { serveWebDav } from '../../lib/gateway/webdav/server.js'
import { Group } from '../helpers/group.js'
import { ownAsker, type Answer, type Question } from '../helpers/http.js'
import { orderedDrives, TestQuorum } from '../helpers/quorum.js'
import { scratchDir } from '../helpers/scratch.js'
import { until } from '../helpers/until.js'

test('If-Match, If-None-Match and Overwrite hold between devices and protocols, with a quorum', async (t) =>
  race(t, await orderedDrives(t, 2, new TestQuorum({ delayMs: 20 }))))

test('they also hold between connected devices with the default order', async (t) =>
  race(t, (await Group.of(t, ['anna', 'bert'])).drives))

async function race(t: Assert, drives: Drive[]): Promise<void> {
  const nodes = await Promise.all(
    drives.map(async (drive, i) => {
      const store = scratchDir(t)
      const server = await [serveHttp, serveWebDav][i]({
        host: { drive, status: () => drive.status() },
        access: new AccessFile(store, drive.keys.accessKey),
        address: '127.0.0.1:0',
        onFault: (what) => t.fail(what),
      })
      t.teardown(() => server.close(), { order: -1, force: true })
      const base = ['/files', ''][i]
      const send = (method: string, path: string, question?: Question) =>
        ownAsker(server.address, store, i === 0 ? 'http' : 'webdav')(method, base + path, question)
      return { base, send, name: `from-${i}` }
    }),
  )
  const hasOneWinner = async (path: string, answers: Promise<Answer>[]) => {
    const outcomes = (await Promise.all(answers)).map(({ status }) => (status < 300 ? 'won' : status))
    t.alike([...outcomes].sort(), [412, 'won'], path)
    const { name } = nodes[outcomes.indexOf('won')]
    for (const { send } of nodes)
      await until('it has arrived', async () => (await send('GET', path)).body.includes(name))
  }

  await hasOneWinner(
    '/file',
    nodes.map(({ send, name }) => send('PUT', '/file', { body: name, headers: { 'if-none-match': '*' } })),
  )
  const tags = await Promise.all(nodes.map(async ({ send }) => (await send('GET', '/file')).headers.etag!))
  await hasOneWinner(
    '/file',
    nodes.map(({ send, name }, i) => send('PUT', '/file', { body: name, headers: { 'if-match': tags[i] } })),
  )
  for (const { send, name } of nodes) await send('PUT', `/${name}`, { body: name })
  for (const method of ['COPY', 'MOVE'])
    await hasOneWinner(
      `/${method}`,
      nodes.map(({ send, name, base }) =>
        send(method, `/${name}`, { headers: { destination: `${base}/${method}`, overwrite: 'F' } }),
      ),
    )
}

test('a conditional write stops waiting for its path after a while, or when its client has gone', async (t) => {
  const causal = (await Group.of(t, ['anna', 'bert'])).drives
  for (const [holder, other] of [causal, await orderedDrives(t, 2)]) {
    const paths = [Buffer.from('/state')]
    const writer = (limitMs?: number) => {
      const client = new ServerResponse(new IncomingMessage(new Socket()))
      return { isConditional: true, client, limitMs }
    }
    const [held, released] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()]
    const holding = holdPaths(holder, paths, writer(), () => (held.resolve(), released.promise))
    await held.promise
    try {
      for (const drive of [holder, other]) {
        const write = async (): Promise<string> => 'written'
        const outcomeOf = (one: ReturnType<typeof writer>): Promise<string> =>
          holdPaths(drive, paths, one, write).catch(({ code }: DfsError) => code)
        t.is(await outcomeOf(writer(50)), 'ENOLCK')
        const leaving = writer()
        const outcome = outcomeOf(leaving)
        leaving.client.req.socket.destroy()
        t.is(await outcome, 'EINTR')
      }
    } finally {
      released.resolve()
    }
    await holding
    for (const drive of [other, holder]) t.is(await holdPaths(drive, paths, writer(), async () => 'free'), 'free')
  }
})

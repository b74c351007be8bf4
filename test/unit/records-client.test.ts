/** The 'dfs/records' client, tested against a stub server. */
import test from 'brittle'
import { once } from 'node:events'
import { createServer, type Server } from 'node:http'
import type { AddressInfo } from 'node:net'
import { isDfsError } from '../../lib/errors.js'
import { DisconnectedError, Initialize } from '../../lib/client/records.js'

async function serve(t: { teardown(end: () => void): void }, status: number): Promise<{ server: Server; url: string }> {
  const server = createServer((_, answer) => answer.writeHead(status).end('{"message": "no"}'))
  server.listen(0, '127.0.0.1')
  await once(server, 'listening')
  t.teardown(() => {
    server.close()
  })
  return { server, url: `http://127.0.0.1:${(server.address() as AddressInfo).port}` }
}

test('Initialize comes from the address of this machine that it is given', async (t) => {
  const callers: (string | undefined)[] = []
  const { server, url } = await serve(t, 404)
  server.on('connection', (socket) => callers.push(socket.remoteAddress))
  for (const from of ['127.0.0.2', '']) await t.exception(Initialize(from, url), DisconnectedError)
  t.alike(callers, ['127.0.0.2', '127.0.0.1'])
})

test('Initialize says so when the token is refused', async (t) => {
  const { url } = await serve(t, 401)
  const e: unknown = await Initialize('', url, { token: 'dfst_x' }).catch((error: unknown) => error)
  t.ok(isDfsError(e, 'EACCES'))
})

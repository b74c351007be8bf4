/** Connecting to a daemon that is about to exit. */
import test from 'brittle'
import { createServer } from 'node:net'
import { once } from 'node:events'
import { join } from 'node:path'
import { connect } from '../../lib/client/connection.js'
import { scratchDir } from '../helpers/scratch.js'

test('a daemon that ends while it is asked is none', async (t) => {
  const path = join(scratchDir(t), 'control.sock')
  let asked = 0
  const server = createServer((socket) => {
    socket.destroy()
    if (++asked === 3) server.close()
  }).listen(path)
  t.teardown(() => server.close())
  await once(server, 'listening')
  t.is(await connect(path), undefined)
  t.is(asked, 3)
})

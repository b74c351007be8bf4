/** A command and a daemon of different versions either work together, or print one sentence that says what to do. */
import test, { type Assert } from 'brittle'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { CALLS, type CallName } from '../../lib/calls/table.js'
import { Client } from '../../lib/client/client.js'
import { connect } from '../../lib/client/connect.js'
import { CALLS_VERSION } from '../../lib/client/other-version.js'
import { encodeFrame } from '../../lib/client/protocol.js'
import { socketPath } from '../../lib/config.js'
import type { DfsError } from '../../lib/errors.js'
import { dfs } from '../helpers/mount.js'
import { scratchDir } from '../helpers/scratch.js'

/** A fake daemon that greets with `hello`, replies to each call with `answer`, and exits on SIGTERM. */
async function daemonThatSays(t: Assert, hello: object, answer: object = {}) {
  const store = join(scratchDir(t), 'store')
  mkdirSync(store, { mode: 0o700 })
  const frame = (header: object) => Buffer.concat(encodeFrame(header)).toString('base64')
  const child = spawn(
    process.execPath,
    [
      '-e',
      `
    const frame = (text) => Buffer.from(text, 'base64')
    require('node:net').createServer((socket) => {
      const hello = Buffer.from(JSON.stringify({ ...${JSON.stringify(hello)}, pid: process.pid }))
      const lengths = Buffer.alloc(8)
      lengths.writeUInt32LE(hello.length, 0)
      socket.write(Buffer.concat([lengths, hello]))
      socket.on('data', () => socket.write(frame(${JSON.stringify(frame({ id: 1, ...answer }))})))
      socket.on('error', () => {})
    }).listen(${JSON.stringify(socketPath(store))}, () => console.log('listens'))
    process.on('SIGTERM', () => setTimeout(() => process.exit(0), 50))
  `,
    ],
    { stdio: ['ignore', 'pipe', 'inherit'] },
  )
  t.teardown(() => child.kill('SIGKILL'), { force: true })
  const over = once(child, 'exit')
  await once(child.stdout, 'data')
  return { store, child, over }
}

async function failure(work: Promise<unknown>): Promise<DfsError> {
  try {
    await work
  } catch (error) {
    return error as DfsError
  }
  throw new Error('it did not fail')
}

test('a daemon that a command cannot talk to can be stopped by dfs stop, and each other command says so', async (t) => {
  const { store, child, over } = await daemonThatSays(t, { hello: 2 })
  for (const args of [['ls'], ['mount', scratchDir(t)]]) {
    const { code, stderr } = await dfs(['--store', store, ...args])
    t.is(code, 1)
    t.is(
      stderr,
      `dfs: the daemon (process ${child.pid}) runs an incompatible version of dfs; run dfs --store ${store} stop, then dfs --store ${store} mount again\n`,
    )
  }
  const { code, stdout } = await dfs(['--store', store, 'stop'])
  t.alike([code, stdout], [0, 'Stopped.\n'])
  t.alike(await over, [0, null])
})

test('a client refuses a daemon with a lower calls version, and accepts a higher one', async (t) => {
  for (const calls of [undefined, CALLS_VERSION - 1]) {
    const { store, child } = await daemonThatSays(t, { hello: 1, calls })
    const { code, message } = await failure(connect(store))
    t.is(code, 'DAEMON_UNREACHABLE')
    t.is(
      message,
      `the daemon (process ${child.pid}) runs an older version of dfs; restart it with dfs stop and dfs mount, or with dfs service restart`,
    )
  }
  const { store } = await daemonThatSays(t, { hello: 1, calls: CALLS_VERSION + 1 }, { value: ['/mnt'] })
  const client = (await Client.connect(store))!
  t.teardown(() => client.close(), { force: true })
  t.alike(await client.mountpoints(), ['/mnt'])
})

test('the calls that reach a daemon of any version have only the arguments that release 1.2 knows', (t) => {
  const argumentsOf = (call: CallName): string[] =>
    CALLS[call].params.flatMap(({ fields }) => fields.map(([name]) => name))
  t.alike(argumentsOf('stop'), ['lazy', 'waitMs', 'notices', 'signal', 'onProgress', 'onNotice'])
  t.alike(argumentsOf('mountpoints'), [])
})

test('what is no daemon at all is refused at once', async (t) => {
  const { store } = await daemonThatSays(t, { hello: 'there' })
  t.is((await failure(Client.connect(store))).message, 'the program on the control socket is not a dfs daemon')
})

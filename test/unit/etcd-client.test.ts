/** The etcd client, tested against servers that respond like etcd members and servers that misbehave. */
import test, { type Assert } from 'brittle'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { createServer, type ServerHttp2Stream } from 'node:http2'
import { connect, type AddressInfo } from 'node:net'
import {
  CANCELLED,
  DEADLINE_EXCEEDED,
  EtcdClient,
  UNAVAILABLE,
  type GrpcError,
} from '../../lib/order/quorum/etcd-client.js'
import { ended } from '../helpers/memmount.js'
import { sleep } from '../helpers/run.js'

/** The gRPC status of an answer that cannot be decoded. */
const INTERNAL = 13

/** { header: { revision: 7 } } */
const ANSWER = Buffer.from([0, 0, 0, 0, 4, 0x0a, 0x02, 0x18, 0x07])
const HEADERS = { ':status': 200, 'content-type': 'application/grpc' }
const LONG_MS = 20_000

const codeOf = (asked: Promise<unknown>) =>
  asked.then(
    () => 0,
    (e: GrpcError) => e.code,
  )

async function clientAt(t: Assert, port: number): Promise<EtcdClient> {
  const client = await EtcdClient.at(`127.0.0.1:${port}`)
  t.teardown(() => client.close())
  return client
}

async function clientOf(t: Assert, answer: (stream: ServerHttp2Stream) => void): Promise<EtcdClient> {
  const server = createServer().on('stream', (stream: ServerHttp2Stream) =>
    answer(stream.on('error', () => {}).resume()),
  )
  await new Promise<void>((go) => {
    server.listen(0, '127.0.0.1', go)
  })
  t.teardown(() => {
    server.close()
  })
  return clientAt(t, (server.address() as AddressInfo).port)
}

function sending(message: Buffer, trailers?: object) {
  return (stream: ServerHttp2Stream) => {
    stream.respond(HEADERS, { waitForTrailers: trailers !== undefined })
    stream.on('wantTrailers', () => stream.sendTrailers({ ...trailers })).end(message)
  }
}

test('an answer counts only with the status OK', async (t) => {
  const ask = async (answer: (stream: ServerHttp2Stream) => void) =>
    (await clientOf(t, answer)).ask<{ header: object }>('KV/Txn', {}, LONG_MS)
  t.alike((await ask(sending(ANSWER, { 'grpc-status': '0' }))).header, { revision: '7' })
  t.not(await codeOf(ask(sending(ANSWER))), 0, 'none')
  await t.exception(ask(sending(ANSWER, { 'grpc-status': '14', 'grpc-message': 'leader%20changed' })), /leader changed/)
  t.is(
    await codeOf(ask(sending(Buffer.from([0, 0, 0, 0, 3, 0x0a, 0x7f, 0x18]), { 'grpc-status': '0' }))),
    INTERNAL,
    'no message',
  )
  t.is(await codeOf(ask((stream) => stream.respond({ ':status': 503 }, { endStream: true }))), UNAVAILABLE)
  t.not(await codeOf(ask((stream) => stream.session!.destroy())), 0)
})

test('a member that is silent, or not there, is given up with a reason', async (t) => {
  t.is(await codeOf((await clientOf(t, () => {})).ask('KV/Txn', {}, 50)), DEADLINE_EXCEEDED)
  await t.exception((await clientAt(t, 1)).ask('KV/Txn', {}, LONG_MS), /ECONNREFUSED/)
})

test('closing ends all calls, also while it connects', async (t) => {
  for (const waitMs of [0, 100]) {
    const client = await clientOf(t, () => {})
    const calls = [client.ask('KV/Txn', {}, LONG_MS), client.listen('Watch/Watch', {}, () => {})].map(codeOf)
    if (waitMs > 0) await sleep(waitMs)
    client.close()
    t.alike(await Promise.all([...calls, codeOf(client.ask('KV/Txn', {}, LONG_MS))]), [CANCELLED, CANCELLED, CANCELLED])
  }
})

test('a member that takes no connection is given up when the time is over', async (t) => {
  const listen =
    'const s = require("net").createServer().listen({ port: 0, host: "127.0.0.1", backlog: 1 }, () => console.log(s.address().port))'
  const frozen = spawn(process.execPath, ['-e', listen], { stdio: ['ignore', 'pipe', 'inherit'] })
  t.teardown(() => ended(frozen, 'SIGKILL'), { force: true })
  const port = Number((await once(frozen.stdout, 'data'))[0])
  frozen.kill('SIGSTOP')
  // Fill the backlog: the kernel accepts a few connections for the stopped process.
  const others = Array.from({ length: 4 }, () => connect(port, '127.0.0.1').on('error', () => {}))
  t.teardown(() => {
    for (const socket of others) socket.destroy()
  })
  while (others.filter((socket) => !socket.connecting).length < 2) await sleep(10)
  t.is(await codeOf((await clientAt(t, port)).ask('KV/Txn', {}, 100)), DEADLINE_EXCEEDED)
})

/** What dfs speaks with etcd members, with a server that answers as they do, and as they do not. */
import test from 'brittle'
import { createServer, type ServerHttp2Stream } from 'node:http2'
import { createServer as createSocketServer, type AddressInfo } from 'node:net'
import { setTimeout as sleep } from 'node:timers/promises'
import { DEADLINE_EXCEEDED, GrpcClient, INTERNAL, UNAVAILABLE, type GrpcError } from '../../lib/order/quorum/grpc.js'

/** PutResponse and others: { header: { revision: 7 } }. */
const ANSWER = Buffer.from([0, 0, 0, 0, 4, 0x0a, 0x02, 0x18, 0x07])

test('answers in pieces, refusals, silence, and a server that goes', async (t) => {
  let answer: (stream: ServerHttp2Stream) => void = () => {}
  const server = createServer()
  server.on('stream', (stream) => {
    stream.on('error', () => {})
    answer(stream)
  })
  await new Promise<void>((go) => { server.listen(0, '127.0.0.1', go) })
  const target = `127.0.0.1:${(server.address() as AddressInfo).port}`
  const client = await GrpcClient.at(target)
  t.teardown(() => {
    client.close()
    server.close()
  })
  const ask = (answerMs = 5000) => client.ask<{ header: { revision: string } }>('KV/Txn', {}, answerMs)
  const codeOf = async (asked: Promise<unknown>) => asked.then(() => 0, (e: GrpcError) => `${e.code} ${e.details}`)

  answer = (stream) => {
    stream.respond({ ':status': 200 }, { waitForTrailers: true })
    stream.on('wantTrailers', () => stream.sendTrailers({ 'grpc-status': '0' }))
    stream.write(ANSWER.subarray(0, 3))
    setTimeout(() => stream.end(ANSWER.subarray(3)), 5)
  }
  t.is((await ask()).header.revision, '7')
  const refusal = { ':status': 200, 'grpc-status': '14', 'grpc-message': 'leader%20changed' }
  answer = (stream) => stream.respond(refusal, { endStream: true })
  t.is(await codeOf(ask()), `${UNAVAILABLE} leader changed`)
  answer = (stream) => {
    stream.respond({ ':status': 200 })
    stream.write(Buffer.from([0, 255, 255, 255, 255]))
  }
  t.is(await codeOf(ask()), `${INTERNAL} an answer that etcd does not give`)
  answer = () => {}
  t.is(await codeOf(ask(20)), `${DEADLINE_EXCEEDED} no answer within 0.02 s`)
  answer = (stream) => stream.session!.destroy()
  t.ok((await codeOf(ask())) !== 0)
  answer = (stream) => stream.respond({ ':status': 503 }, { endStream: true })
  t.is(await codeOf(ask()), `${UNAVAILABLE} HTTP status 503`, 'it connects again')
  const nobody = await GrpcClient.at('127.0.0.1:1')
  t.ok(String(await codeOf(nobody.ask('KV/Txn', {}, 5000))).includes('ECONNREFUSED'))
  nobody.close()
  const silent = createSocketServer((socket) => { socket.on('error', () => {}).resume() })
  await new Promise<void>((go) => { silent.listen(0, '127.0.0.1', go) })
  const starting = await GrpcClient.at(`127.0.0.1:${(silent.address() as AddressInfo).port}`)
  t.is(await codeOf(starting.ask('KV/Txn', {}, 5000)), `${UNAVAILABLE} it says nothing`, 'one that starts is given up soon')
  starting.close()
  silent.close()
})

test('a client that does not read gets all messages later', async (t) => {
  const server = createServer()
  const opened = new Promise<ServerHttp2Stream>((resolve) => { server.once('stream', resolve) })
  await new Promise<void>((go) => { server.listen(0, '127.0.0.1', go) })
  const client = await GrpcClient.at(`127.0.0.1:${(server.address() as AddressInfo).port}`)
  t.teardown(() => {
    client.close()
    server.close()
  })
  let messages = 0
  client.listen('Watch/Watch', {}, () => messages++).catch(() => {})
  const stream = (await opened).on('error', () => {})
  stream.respond({ ':status': 200 })
  stream.write(ANSWER)
  while (messages < 1) await sleep(10)
  // Node reads on when a write has ended, and the session acknowledges the server's settings.
  await sleep(100)

  client.setReading(false)
  for (let i = 0; i < 3; i++) await new Promise((written) => stream.write(ANSWER, written))
  await sleep(50)
  t.is(messages, 1)
  client.setReading(true)
  while (messages < 4) await sleep(10)
  t.is(messages, 4)
})

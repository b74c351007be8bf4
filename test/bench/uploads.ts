/**
 * npm run bench -- uploads: what the wait for a second holder costs. Two daemons on this machine keep two copies, and
 * one of them receives files of 4 KiB by HTTP. The values of `upload-copies` take turns in each round.
 *
 *   --seconds N   duration of each measurement (3)
 *   --rounds N    number of rounds; the median is reported (3)
 *   --order NAME  the ordering mode of the drive (causal)
 */
import { randomBytes } from 'node:crypto'
import { Agent, request } from 'node:http'
import { parseArgs } from 'node:util'
import { joinDrive, TestDevice } from '../helpers/devices.js'
import { freePort } from '../helpers/ports.js'
import { until } from '../helpers/until.js'
import { median } from './report.js'
import { accessOf, tokenOf } from '../helpers/http.js'

const FILE_BYTES = 4096
const CONNECTIONS = [1, 16, 64]
const SETTINGS = ['none', 'auto']

interface Measured {
  filesPerSecond: number
  latencyMs: number
}

function put(url: string, agent: Agent): Promise<void> {
  return new Promise((resolve, reject) => {
    request(url, { method: 'PUT', agent }, (response) => {
      const { statusCode } = response
      response.resume().on('end', () => (statusCode === 201 ? resolve() : reject(new Error(`status ${statusCode}`))))
    })
      .on('error', reject)
      .end(randomBytes(FILE_BYTES))
  })
}

async function measure(origin: string, connections: number, seconds: number): Promise<Measured> {
  const agent = new Agent({ keepAlive: true })
  const latencies: number[] = []
  const startMs = performance.now()
  const client = async (): Promise<void> => {
    for (let sentMs = startMs; sentMs < startMs + seconds * 1000; sentMs = performance.now()) {
      await put(`${origin}/files/${randomBytes(8).toString('hex')}`, agent)
      latencies.push(performance.now() - sentMs)
    }
  }
  await Promise.all(Array.from({ length: connections }, client)).finally(() => agent.destroy())
  return { filesPerSecond: (latencies.length * 1000) / (performance.now() - startMs), latencyMs: median(latencies) }
}

const { values } = parseArgs({
  options: {
    seconds: { type: 'string', default: '3' },
    rounds: { type: 'string', default: '3' },
    order: { type: 'string', default: 'causal' },
  },
})
const [seconds, rounds] = [Number(values.seconds), Number(values.rounds)]
if (![seconds, rounds].every((n) => Number.isSafeInteger(n) && n > 0))
  throw new Error('--seconds and --rounds take whole numbers above 0')

const closers: (() => unknown)[] = []
const close = async (): Promise<void> => {
  for (const one of closers.splice(0)) await one()
}
for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => void close().finally(() => process.exit(1)))
try {
  const [node, holder] = ['node', 'holder'].map(
    (name) => new TestDevice({ teardown: (one) => closers.push(one) }, name),
  )
  const address = `127.0.0.1:${await freePort()}`
  await node.ok('create', '--order', values.order)
  await node.mount()
  await node.ok('config', 'set', 'replication', '2')
  await node.ok('http', 'on', address)
  const origin = `http://dfs:${tokenOf(await accessOf(node.store))}@${address}`
  await joinDrive(node, holder)
  await holder.mount()
  await until('both devices take part', async () => (await node.status()).placement?.possible === 2)
  await measure(origin, 16, 2)
  for (const connections of CONNECTIONS) {
    const results = new Map(SETTINGS.map((setting): [string, Measured[]] => [setting, []]))
    for (let round = 0; round < rounds; round++)
      for (const setting of round % 2 ? [...SETTINGS].reverse() : SETTINGS) {
        await node.ok('config', 'set', 'upload-copies', setting)
        await node.ok('sync', '--wait')
        results.get(setting)!.push(await measure(origin, connections, seconds))
      }
    for (const [setting, measured] of results) {
      const rate = median(measured.map(({ filesPerSecond }) => filesPerSecond)).toFixed(0)
      const latency = median(measured.map(({ latencyMs }) => latencyMs)).toFixed(1)
      console.log(`${connections} connections, upload-copies ${setting}: ${rate} files/s, median latency ${latency} ms`)
    }
  }
} finally {
  await close()
}

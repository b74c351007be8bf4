/**
 * npm run bench -- idle: measures how often two idle daemons, mounted and connected, wake the CPU. Counts the voluntary
 * context switches of all threads (/proc/PID/task/TID/status).
 */
import createTestnet from 'hyperdht/testnet.js'
import { readdirSync, readFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { Member } from '../helpers/member.js'
import { HOST } from '../helpers/net.js'
import { freePort } from '../helpers/ports.js'
import { sleep } from '../helpers/run.js'
import { until } from '../helpers/until.js'
import { runAlone } from '../soak/fleet.js'

const HELP = `npm run bench -- idle [OPTION...]
  --seconds N  that are counted (60)
  --rest N     seconds before them (120): what was written last is confirmed after a minute
  --dht        the daemons also take part in a DHT of this machine
  --threads    also tells what each thread does`

const { values } = parseArgs({
  options: {
    seconds: { type: 'string', default: '60' },
    rest: { type: 'string', default: '120' },
    dht: { type: 'boolean', default: false },
    threads: { type: 'boolean', default: false },
    help: { type: 'boolean', default: false },
  },
})
if (values.help) {
  console.log(HELP)
  process.exit(0)
}
const [seconds, restS] = [values.seconds, values.rest].map(Number) as [number, number]

/** Voluntary context switches, by thread id. */
function wakeUps(pid: number): Map<string, number> {
  return new Map(
    readdirSync(`/proc/${pid}/task`).map((thread) => {
      const status = readFileSync(`/proc/${pid}/task/${thread}/status`, 'utf8')
      return [thread, Number(/^voluntary_ctxt_switches:\s*(\d+)$/m.exec(status)![1])]
    }),
  )
}

runAlone(join(tmpdir(), 'dfs-idle-'), async (parent) => {
  const testnet = values.dht ? await createTestnet(10, { host: HOST }) : undefined
  const env = testnet
    ? { DFS_DISCOVERY: 'dht', DFS_BOOTSTRAP: testnet.bootstrap.map(({ host, port }) => `${host}:${port}`).join(',') }
    : {}
  const a = new Member('a', parent, { port: await freePort() }, { env })
  const b = new Member('b', parent, { port: await freePort() }, { env })
  await a.mount()
  await b.join(await a.key(), '--peer', a.address)
  await b.mount()
  await until(
    'they are connected',
    async () => (await a.status()).peers.length === 1 && (await b.status()).peers.length === 1,
  )
  await sleep(restS * 1000)
  const before = [a, b].map((m) => wakeUps(m.pid))
  await sleep(seconds * 1000)
  for (const [i, m] of [a, b].entries()) {
    const woken = [...wakeUps(m.pid)].map(
      ([thread, n]) => [thread, (n - (before[i].get(thread) ?? 0)) / seconds] as const,
    )
    console.log(`${m.name}: ${woken.reduce((n, [, rate]) => n + rate, 0).toFixed(1)} wake-ups a second`)
    if (values.threads)
      for (const [thread, rate] of woken)
        if (rate > 0)
          console.log(`  thread ${thread}${thread === String(m.pid) ? ', the main one' : ''}: ${rate.toFixed(2)}`)
  }
})

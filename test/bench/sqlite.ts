/**
 * npm run bench -- sqlite: measures the commits per second of one program on one of two connected devices, with the
 * default `locks connected`, compared with `locks local`. The two drives take turns.
 */
import type { Assert } from 'brittle'
import { parseArgs } from 'node:util'
import { joinDrive, TestDevice } from '../helpers/devices.js'
import { sleep } from '../helpers/run.js'
import { settled } from '../helpers/settled.js'
import { Sqlite } from '../../lib/util/sqlite.js'

const { values } = parseArgs({
  options: { rounds: { type: 'string', default: '7' }, seconds: { type: 'string', default: '2' } },
})
const [rounds, seconds] = [Number(values.rounds), Number(values.seconds)]
/** Time for the other device to catch up, so that one measurement does not slow the next. */
const REST_MS = 1000

const teardowns: (() => unknown)[] = []
const t = { teardown: (end: () => unknown) => teardowns.unshift(end) } as unknown as Assert

async function pair(locks: string): Promise<TestDevice> {
  const [a, b] = ['a', 'b'].map((name) => new TestDevice(t, name))
  await a.ok('create', '--locks', locks)
  await a.mount()
  await joinDrive(a, b)
  await b.mount()
  await settled([a, b])
  return a
}

function commitRate(path: string, mode: string): number {
  const db = new Sqlite(path)
  db.pragma(`journal_mode = ${mode}`)
  db.pragma('synchronous = full')
  db.exec('CREATE TABLE t(pad)')
  const insert = db.prepare('INSERT INTO t VALUES (randomblob(100))')
  const startMs = performance.now()
  let commits = 0
  for (; performance.now() - startMs < seconds * 1000; commits++) insert.run()
  const rate = commits / ((performance.now() - startMs) / 1000)
  db.close()
  return rate
}

const median = (numbers: number[]): number => [...numbers].sort((a, b) => a - b)[numbers.length >> 1]

try {
  const devices = [await pair('local'), await pair('connected')]
  console.log('| journal mode | locks local, commits/s | locks connected | ratio |\n|---|---|---|---|')
  for (const mode of ['delete', 'wal']) {
    const rates: number[][] = [[], []]
    for (let round = 0; round < rounds; round++) {
      for (const [i, device] of devices.entries()) {
        rates[i].push(commitRate(device.path(`${mode}-${round}.db`), mode))
        await sleep(REST_MS)
      }
    }
    const ratio = median(rates[1].map((rate, round) => rate / rates[0][round]))
    console.log(`| ${mode} | ${rates.map((some) => Math.round(median(some))).join(' | ')} | ${ratio.toFixed(2)} |`)
  }
} finally {
  for (const end of teardowns) await end()
}

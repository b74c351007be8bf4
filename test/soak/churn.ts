/**
 * npm run soak -- churn: two devices share a few permanent files. In each round one device creates and deletes files while
 * the other rewrites one file repeatedly, and then they swap roles. After a purge and a rest, both stores must be only
 * slightly larger than that of a newly joined device, which holds the minimum. The daemons' memory must have levelled
 * off, and the permanent files must be unchanged.
 */
import { promises as fs } from 'node:fs'
import { randomBytes } from 'node:crypto'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { Member } from '../helpers/member.js'
import { bytesOnDisk, memoryOf } from '../helpers/mount.js'
import { sleep } from '../helpers/run.js'
import { until } from '../helpers/until.js'
import { runAlone } from './fleet.js'

const HELP = `npm run soak -- churn [OPTION...]
  --rounds N     (10)
  --files N      made and deleted in a round (200000)
  --rewrites N   of one file in a round (5000)
  --minutes N    then the present round ends, as the last one
  --rest N       seconds in which nothing happens, before it is measured (120)
  --mib N        of files that stay (100)
  --port N       of the first device; the others have the next ones (4981)
  --keep         stores stay when it fails
  --dir DIR      where stores are made (${tmpdir()})`
const MIB = 2 ** 20
const FOLDER_FILES = 1000
const FILE_BYTES = 2000
const REWRITTEN_BYTES = 64 * 1024
/** Largest allowed store size, relative to the store of a newly joined device. */
const MOST_OVER = 1.2
/** Largest allowed memory use, relative to that after the second round. The first round fills the caches. */
const MOST_MEMORY = 1.2

const { values } = parseArgs({
  options: {
    rounds: { type: 'string', default: '10' },
    files: { type: 'string', default: '200000' },
    rewrites: { type: 'string', default: '5000' },
    minutes: { type: 'string', default: 'Infinity' },
    rest: { type: 'string', default: '120' },
    mib: { type: 'string', default: '100' },
    port: { type: 'string', default: '4981' },
    keep: { type: 'boolean', default: false },
    dir: { type: 'string', default: tmpdir() },
    help: { type: 'boolean', default: false },
  },
})
if (values.help) {
  console.log(HELP)
  process.exit(0)
}
const [rounds, files, rewrites, minutes, restS, mib, port] = [
  values.rounds,
  values.files,
  values.rewrites,
  values.minutes,
  values.rest,
  values.mib,
  values.port,
].map(Number) as [number, number, number, number, number, number, number]
const startMs = performance.now()
const log = (text: string) => console.log(`${((performance.now() - startMs) / 1000).toFixed(1).padStart(7)} s  ${text}`)

const isOver = () => performance.now() - startMs >= minutes * 60_000
/** Totals over all rounds. */
const done = { files: 0, rewrites: 0 }

async function churn(member: Member, round: number): Promise<void> {
  for (let left = files, n = 0; left > 0 && !isOver(); left -= FOLDER_FILES, n++) {
    const folder = member.at(`churn-${round}-${n}`)
    await fs.mkdir(folder)
    const names = Array.from({ length: Math.min(left, FOLDER_FILES) }, (_, i) => join(folder, String(i)))
    for (const step of [
      (name: string) => fs.writeFile(name, randomBytes(FILE_BYTES)),
      (name: string) => fs.unlink(name),
    ]) {
      for (let i = 0; i < names.length; i += 8) await Promise.all(names.slice(i, i + 8).map(step))
    }
    await fs.rmdir(folder)
    done.files += names.length
  }
}

async function rewrite(member: Member): Promise<void> {
  for (let i = 0; i < rewrites && !isOver(); i++, done.rewrites++)
    await fs.writeFile(member.at('rewritten'), randomBytes(REWRITTEN_BYTES))
}

async function isSame(one: Member, other: Member): Promise<boolean> {
  // find fails if a file is removed during the listing.
  const [a, b] = await Promise.all(
    [one, other].map(async (m) =>
      (await m.listing().catch(() => m.name)).replace(/^\.\|.*$/m, '').replace(/\|[^|]*\|\d+\|$/gm, ''),
    ),
  )
  return a === b
}

runAlone(
  join(values.dir, 'dfs-churn-'),
  async (parent) => {
    const member = (name: string, i: number) =>
      new Member(name, parent, { port: port + i }, { mountArgs: ['--peer', `127.0.0.1:${port + (i === 0 ? 1 : 0)}`] })
    const devices = [member('a', 0), member('b', 1)] as const
    const [a, b] = devices
    await a.mount()
    for (let i = 0; i < mib; i++) await fs.writeFile(a.at(`stays-${i}`), randomBytes(MIB))
    await fs.writeFile(a.at('rewritten'), '')
    await b.join(await a.key(), '--peer', a.address)
    await b.mount()
    const sizes = () => devices.map((m) => bytesOnDisk(m.store))
    const memory = () => devices.map((m) => memoryOf(m.pid).rss)
    const shown = (bytes: number[]) => bytes.map((n) => `${(n / MIB).toFixed(0)}`).join(' and ')
    await until('both have the same', () => isSame(a, b))
    const before = (await b.contents()).sums
    log(`at first: stores ${shown(sizes())} MiB, memory ${shown(memory())} MiB`)

    const used: number[][] = []
    for (let round = 0; round < rounds && !isOver(); round++) {
      const [one, other] = round % 2 === 0 ? [a, b] : [b, a]
      await Promise.all([churn(one, round), rewrite(other)])
      await until('both have the same', () => isSame(a, b), { limitMs: 600_000, everyMs: 500 })
      used.push(memory())
      log(`round ${round + 1}: stores ${shown(sizes())} MiB, memory ${shown(memory())} MiB`)
    }
    log(`${done.files} files were made and deleted, and one written anew ${done.rewrites} times; rest of ${restS} s`)
    // The automatic history would keep all of it for 30 days.
    await a.dfs('gc', '--history')
    await sleep(restS * 1000)
    const [stores, memories] = [sizes(), memory()]
    const parts = async (m: Member) => {
      const { segments, index, wal } = (await m.status()).disk
      log(
        `${m.name}: content ${(segments / MIB).toFixed(0)} MiB, index ${(index / MIB).toFixed(0)} MiB, its log ${(wal / MIB).toFixed(0)} MiB`,
      )
    }
    for (const device of devices) await parts(device)

    const fresh = member('fresh', 2)
    await fresh.join(await a.key(), '--peer', a.address)
    await fresh.mount()
    await until('the new device has all', async () => (await fresh.status()).chunks.owed === 0, {
      limitMs: 600_000,
      everyMs: 500,
    })
    await fresh.dfs('gc', '--free-history')
    const must = bytesOnDisk(fresh.store)
    await parts(fresh)
    log(
      `stores ${shown(stores)} MiB, that of a new device ${shown([must])} MiB: ${stores.map((n) => (n / must).toFixed(2)).join(' and ')} times as much; memory ${shown(memories)} MiB`,
    )
    const after = (await b.contents()).sums
    for (const [name, sum] of before)
      if (name !== './rewritten' && after.get(name) !== sum) throw new Error(`${name} is not what it was`)
    for (const [i, { name }] of devices.entries()) {
      if (stores[i] > MOST_OVER * must)
        throw new Error(`the store of ${name} is ${(stores[i] / must).toFixed(2)} times what it must hold`)
      const settled = used[1]?.[i]
      if (settled !== undefined && memories[i] > MOST_MEMORY * settled)
        throw new Error(`the memory of ${name} has grown from ${shown([settled])} to ${shown([memories[i]])} MiB`)
    }
  },
  values.keep,
)

/**
 * Seeded runs of programs on three devices, with a quorum that is slow, loses responses and becomes unreachable.
 * Afterwards all devices must have the same log and tree, and the results of name operations must be linearizable.
 * FROM and SEEDS select other seeds: SEEDS=1000 node dist/test/order/random.test.js
 */
import test from 'brittle'
import { Drive } from '../../lib/drive.js'
import { QUORUM_LOG } from '../../lib/order/quorum/identity.js'
import { isLinearizable, NAMES, type Done, type NameOp } from '../helpers/linearizable.js'
import { IS_LONG } from '../helpers/long.js'
import { orderedDrives, TestQuorum } from '../helpers/quorum.js'
import { sleep } from '../helpers/run.js'
import { random } from '../helpers/tree.js'
import { until } from '../helpers/until.js'

const FROM = Number(process.env.FROM ?? 1)
const SEEDS = Number(process.env.SEEDS ?? (IS_LONG ? 50 : 20))
const CALLS = 8
const NAMES_USED = ['a', 'b', 'c']

/** Whether the error means that the operation definitely had no effect. */
const isRefusal = (e: unknown) =>
  ['EEXIST', 'ENOENT', 'EROFS', 'ENOTEMPTY', 'ENOTDIR', 'EISDIR'].includes((e as { code: string }).code)

/** Everything below a directory, content included. */
async function treeOf(drive: Drive, dir: string): Promise<string[]> {
  const out: string[] = []
  for await (const entry of drive.opendir(dir)) {
    const path = `${dir}/${entry.name.toString()}`
    const stat = await drive.stat(path)
    const isDir = (stat.mode & 0o170000) === 0o040000
    let text = ''
    if (!isDir) {
      const file = await drive.open(path)
      text = (await file.read(0, 1 << 16)).toString()
      await file.close()
    }
    out.push(
      `${path} ${stat.mode.toString(8)} ${stat.nlink} ${stat.size} ${text}`,
      ...(isDir ? await treeOf(drive, path) : []),
    )
  }
  return out.sort()
}

function headOf(drive: Drive): string {
  const { seq, hash } = drive.log.head(drive.log.find(QUORUM_LOG))
  return `${seq} ${hash.toString('hex')}`
}

/** A program that creates, removes and renames directories, and records the results in `history`. */
async function rename(drive: Drive, dir: string, chance: () => number, history: Done<NameOp>[]): Promise<void> {
  for (let i = 0; i < CALLS; i++) {
    const [name, to] = [0, 0].map(() => NAMES_USED[Math.floor(chance() * NAMES_USED.length)]) as [string, string]
    const what = chance()
    const op: NameOp = what < 0.5 ? { make: name } : what < 0.8 || name === to ? { remove: name } : { rename: name, to }
    const startMs = performance.now()
    try {
      if ('make' in op) await drive.mkdir(`${dir}/${op.make}`)
      else if ('remove' in op) await drive.rm(`${dir}/${op.remove}`, { isEmptyDirectory: true })
      else await drive.rename(`${dir}/${op.rename}`, `${dir}/${op.to}`)
      history.push({ startMs, endMs: performance.now(), op })
    } catch (e) {
      if (!isRefusal(e)) history.push({ startMs, endMs: Infinity, op })
    }
  }
}

/** A program that writes to the same files as other programs. */
async function write(drive: Drive, dir: string, chance: () => number): Promise<void> {
  for (let i = 0; i < CALLS; i++) {
    const path = `${dir}/file ${Math.floor(chance() * 2)}`
    try {
      const what = chance()
      if (what < 0.15) await drive.rm(path)
      else if (what < 0.3) await drive.chmod(path, chance() < 0.5 ? 0o600 : 0o644)
      else if (what < 0.4) await drive.link(path, `${path} too`)
      else {
        const file = await drive.open(path, chance() < 0.3 ? 'w' : chance() < 0.6 ? 'a' : 'r+')
        try {
          const text = Buffer.from(
            String.fromCharCode(97 + Math.floor(chance() * 26)).repeat(1 + Math.floor(chance() * 30)),
          )
          await file.write(Math.floor(chance() * 20), text)
          if (chance() < 0.2) await file.truncate(Math.floor(chance() * 20))
          if (chance() < 0.5) await file.sync()
        } finally {
          await file.close()
        }
      }
    } catch (e) {
      if (!isRefusal(e)) throw e
    }
  }
}

/** A program that increments a shared counter file under a lock. Returns the number of confirmed increments. */
async function count(drive: Drive, path: string, owner: string, isFlock: boolean): Promise<number> {
  const request = { ino: (await drive.stat(path)).ino, owner, isFlock, start: 0, end: Infinity, pid: 1 }
  let counted = 0
  for (let i = 0; i < 2; i++) {
    // The lock fails with ENOLCK if the device is cut off at that moment.
    if ((await drive.order.strictLocks!.lock(request, 'write', true)) !== '') continue
    const file = await drive.open(path, 'r+')
    const n = Number((await file.read(0, 4)).toString())
    await file.write(0, Buffer.from(String(n + 1).padStart(4, '0')))
    await file.close()
    if ((await drive.order.strictLocks!.unlock(request)) === '') counted++
  }
  return counted
}

test(`programs on three devices agree: seeds ${FROM} to ${FROM + SEEDS - 1}`, async (t) => {
  const quorum = new TestQuorum({ seed: FROM })
  const drives = await orderedDrives(t, 3, quorum)
  let [bad, calls] = [0, 0]
  for (let seed = FROM; seed < FROM + SEEDS; seed++) {
    const chance = random(seed)
    quorum.mood = { delayMs: chance() * 8, lost: chance() * 0.2, repeated: chance() * 0.2 }
    const dir = `/${seed}`
    await drives[0].mkdir(dir)
    const counter = `${dir}/counter`
    const file = await drives[0].open(counter, 'w')
    await file.write(0, Buffer.from('0000'))
    await file.close()
    await until('all have it', async () =>
      (await Promise.all(drives.map((d) => d.stat(counter)))).every((s) => s.size === 4),
    )
    const history: Done<NameOp>[] = []
    const cut = [...quorum.members][Math.floor(chance() * 5)]
    const programs = drives.flatMap((d) => [
      rename(d, dir, random(seed * 31 + drives.indexOf(d)), history),
      write(d, dir, random(seed * 37 + drives.indexOf(d))),
    ])
    const counts = drives.flatMap((d, i) =>
      ['aa', 'bb'].map((o) => count(d, counter, o.repeat(7) + `0${i}`, seed % 2 === 0)),
    )
    if (cut) {
      await sleep(chance() * 20)
      cut.isCut = true
      await sleep(chance() * 40)
      cut.isCut = false
    }
    await Promise.all(programs)
    const counted = (await Promise.all(counts)).reduce((a, b) => a + b)
    await Promise.all(drives.map((d) => d.sync()))
    await until('all have the same log', () => new Set(drives.map(headOf)).size === 1)
    const trees = await Promise.all(drives.map(async (d) => (await treeOf(d, dir)).join('\n')))
    const isCounted = trees[0].includes(` 4 ${String(counted).padStart(4, '0')}`)
    const isGood = new Set(trees).size === 1 && isCounted && isLinearizable(history, NAMES)
    if (!isGood) {
      bad++
      t.fail(`seed ${seed}, counted ${counted}: ${JSON.stringify(history)}\n${trees.join('\n--\n')}`)
      if (bad > 3) break
    }
    calls += history.length
  }
  t.is(bad, 0)
  t.ok(calls > SEEDS * 5, `${calls} changes of names`)
  for (const d of drives) t.alike((await d.fsck()).problems, [])
})

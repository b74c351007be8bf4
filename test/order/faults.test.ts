/**
 * Three machines on a private network are the voters of a drive, with programs running on all three mounts. The leader
 * is killed, cut off (also in one direction only), frozen, given a slow disk, and left without disk space. Each time,
 * the others must resume quickly, operations on names must be linearizable, and no synced data may be lost.
 *
 * Takes a few minutes: npm run test:long -- order/. To choose the faults, set for example FAULTS='killed,killed'.
 */
import test from 'brittle'
import { mkdir, open, readdir, readFile, rm, rmdir } from 'node:fs/promises'
import { spawn, type ChildProcess } from 'node:child_process'
import { mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { HAS_ETCD, membersOf } from '../helpers/etcd.js'
import { isLinearizable, NAMES, type Done, type NameOp } from '../helpers/linearizable.js'
import { IS_LONG } from '../helpers/long.js'
import { Member } from '../helpers/member.js'
import { Lan } from '../helpers/namespaces.js'
import { need } from '../helpers/programs.js'
import { must, run, sleep } from '../helpers/run.js'
import { clearedDir } from '../helpers/cleared.js'
import { until } from '../helpers/until.js'

const HOSTS = ['anna', 'bert', 'carl']
/** How long the programs run before and after a fault (CALM_MS), and during it (FAULT_MS). */
const CALM_MS = 2000
const FAULT_MS = 8000
const PAUSE_MS = 20
const MIN_SYNCED = 20
const LOCKS = ['a', 'b', 'c']
/** The extra time that a sync takes on a slow disk, simulated by delaying the member's calls with strace. */
const SLOW_SYNC_MS = 300
/** The size of the disk for one voter's store. */
const DISK_MIB = 400

/** Errors that guarantee that the operation did not take effect. */
const REFUSALS = ['EEXIST', 'ENOENT', 'EROFS', 'ENOTCONN']
const codeOf = (error: unknown): string => (error as NodeJS.ErrnoException).code ?? String(error)

/** The programs on one mount, and a record of their operations. */
class Programs {
  readonly history: Done<NameOp>[] = []
  /** Paths whose fsync has succeeded. */
  readonly synced: string[] = []
  readonly refusals = new Set<string>()
  /** The completion time of each change. */
  readonly doneMs: number[] = []
  #isOver = false
  readonly #running: Promise<void>[]

  constructor(
    readonly member: Member,
    dir: string,
  ) {
    this.#running = [this.#lock(member.at(dir)), this.#write(dir)]
  }

  async end(): Promise<void> {
    this.#isOver = true
    await Promise.all(this.#running)
  }

  /** Uses directories as locks. */
  async #lock(dir: string): Promise<void> {
    for (let i = 0; !this.#isOver; i++) {
      const name = LOCKS[i % LOCKS.length]
      await this.#did({ make: name }, () => mkdir(join(dir, name)))
      await this.#did({ remove: name }, () => rmdir(join(dir, name)))
      await sleep(PAUSE_MS)
    }
  }

  async #did(op: NameOp, call: () => Promise<unknown>): Promise<void> {
    const startMs = performance.now()
    try {
      await call()
      this.history.push({ startMs, endMs: performance.now(), op })
      this.doneMs.push(performance.now())
    } catch (error) {
      this.refusals.add(codeOf(error))
      if (!REFUSALS.includes(codeOf(error))) this.history.push({ startMs, endMs: Infinity, op })
    }
  }

  async #write(dir: string): Promise<void> {
    for (let i = 0; !this.#isOver; i++) {
      const path = `${dir}/${this.member.name} ${i}`
      try {
        const file = await open(this.member.at(path), 'wx')
        try {
          await file.write(path)
          await file.sync()
          this.synced.push(path)
        } finally {
          await file.close()
        }
      } catch (error) {
        this.refusals.add(codeOf(error))
      }
      await sleep(PAUSE_MS)
    }
  }
}

/** Names are independent, so each one can be checked separately. */
function isOneOrder(history: Done<NameOp>[]): boolean {
  return LOCKS.every((name) =>
    isLinearizable(
      history.filter(({ op }) => ('make' in op ? op.make : 'remove' in op ? op.remove : '') === name),
      NAMES,
    ),
  )
}

interface Fault {
  what: string
  begin(lan: Lan, leader: Member): Promise<unknown>
  end(lan: Lan, leader: Member): Promise<unknown>
}

/** Sends a signal to the daemon and to its quorum member. */
const signal = (member: Member, name: NodeJS.Signals) => {
  for (const pid of [member.pid, ...membersOf(member.store)]) process.kill(pid, name)
  return Promise.resolve()
}

let slowing: ChildProcess | undefined

function slowDisk(member: Member): Promise<void> {
  need('strace')
  const calls = 'fsync,fdatasync'
  slowing = spawn(
    'strace',
    [
      '-f',
      '-qq',
      '-o',
      '/dev/null',
      '-e',
      `trace=${calls}`,
      '-e',
      `inject=${calls}:delay_enter=${SLOW_SYNC_MS * 1000}`,
      ...membersOf(member.store).flatMap((pid) => ['-p', String(pid)]),
    ],
    { stdio: 'inherit' },
  )
  return Promise.resolve()
}

const FAULTS: Fault[] = [
  { what: 'killed', begin: (_, leader) => leader.kill(), end: (_, leader) => leader.mount() },
  {
    what: 'cut off',
    begin: (lan, leader) => lan.split(HOSTS.filter((name) => name !== leader.name)),
    end: (lan) => lan.heal(),
  },
  {
    what: 'not heard',
    begin: (lan, leader) => lan.mute(leader.name, true),
    end: (lan, leader) => lan.mute(leader.name, false),
  },
  {
    what: 'out of disk space',
    begin: (_, leader) => run('dd', ['if=/dev/zero', `of=${leader.store}/filler`, 'bs=1M']),
    end: (_, leader) => rm(join(leader.store, 'filler')),
  },
  {
    what: 'slow to write',
    begin: (_, leader) => slowDisk(leader),
    end: () => Promise.resolve(slowing?.kill('SIGINT')),
  },
  { what: 'frozen', begin: (_, leader) => signal(leader, 'SIGSTOP'), end: (_, leader) => signal(leader, 'SIGCONT') },
]

const CHOSEN = process.env.FAULTS?.split(',').map((what) => FAULTS.find((f) => f.what === what)!) ?? FAULTS

test('the leader fails in each way, and programs on three mounts agree', { skip: !HAS_ETCD || !IS_LONG }, async (t) => {
  const lan = await Lan.make()
  const members: Member[] = []
  const parent = clearedDir(t, async () => {
    await Promise.allSettled(members.map((m) => m.close()))
    for (const m of members) await run('umount', ['-l', m.store])
    await lan.close()
  })
  for (const name of HOSTS) {
    const member = new Member(name, parent, { lan, address: await lan.host(name) })
    members.push(member)
    mkdirSync(member.store)
    await must('mount', ['-t', 'tmpfs', '-o', `size=${DISK_MIB}m`, 'tmpfs', member.store])
  }
  const [first, ...others] = members as [Member, Member, Member]
  await first.dfs('create', '--order', 'raft')
  await first.mount()
  for (const member of others) {
    await member.join(await first.key(), '--peer', first.address)
    await member.mount()
  }
  await first.dfs('quorum', ...HOSTS)
  const leaderOf = async (asked: Member): Promise<Member | undefined> => {
    const found = (await asked.status()).quorum?.voters.find((v) => v.isLeader)
    return members.find((m) => m.name === found?.name)
  }

  for (const [i, fault] of CHOSEN.entries()) {
    const dir = `round ${i}`
    mkdirSync(first.at(dir))
    for (const m of members) await until('all have the directory', async () => (await readdir(m.dir)).includes(dir))
    const leader = (await leaderOf(first))!
    const programs = members.map((m) => new Programs(m, dir))
    await sleep(CALM_MS)
    const beganMs = performance.now()
    await fault.begin(lan, leader)
    await sleep(FAULT_MS)
    const pause = Math.max(
      ...programs
        .filter((p) => p.member !== leader)
        .map((p) => (p.doneMs.find((ms) => ms > beganMs + 100) ?? Infinity) - beganMs),
    )
    await fault.end(lan, leader)
    await until(
      `${leader.name} has a quorum again`,
      async () => typeof (await leader.status()).quorum?.mayLose === 'number',
    )
    await sleep(CALM_MS)
    await until('programs have synced enough', () => programs.flatMap((p) => p.synced).length > MIN_SYNCED)
    const endedMs = performance.now()
    await Promise.all(programs.map((p) => p.end()))

    const history = programs.flatMap((p) => p.history)
    const synced = programs.flatMap((p) => p.synced)
    const refusals = programs.map((p) => `${p.member.name}: ${[...p.refusals].join(' ')}`).join('; ')
    t.ok(isOneOrder(history), `leader ${fault.what}: ${history.length} changes of names fit one order (${refusals})`)
    for (const m of members) {
      await until(`${m.name} has all ${synced.length} files that were synced`, async () => {
        for (const path of synced) if ((await readFile(m.at(path), 'utf8')) !== path) return false
        return true
      })
    }
    t.ok(synced.length > MIN_SYNCED, `${synced.length} synced files are everywhere`)
    const rate = (fromMs: number, toMs: number) =>
      Math.round(
        (programs.flatMap((p) => p.doneMs).filter((ms) => ms >= fromMs && ms < toMs).length / (toMs - fromMs)) * 1000,
      )
    t.comment(
      `leader ${fault.what}: others changed something after ${Math.round(pause)} ms; ${rate(beganMs - CALM_MS, beganMs)} changes/s before, ${rate(beganMs + pause, beganMs + FAULT_MS)} then, ${rate(endedMs - CALM_MS, endedMs)} afterwards`,
    )
    t.ok(pause < 10_000, 'the others went on')
  }
  for (const m of members) t.ok((await m.dfs('fsck')).includes('no problems found'))
})

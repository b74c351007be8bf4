/**
 * npm run soak -- upgrade [--seeds N] [--from SEED] [--only causal|raft]: upgrades drives from the last release to this
 * build. A seed chooses one of the six orders of the three devices. In the end, every device must have all the work.
 *
 *   causal   two mounted devices and a storage device, one at a time, while programs write on both sides
 *   raft     three voters, by the steps in CHANGELOG.md
 */
import assert from 'node:assert/strict'
import { mkdir, rmdir } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { closeMembers, Member, removeAll, type MemberOptions } from '../helpers/member.js'
import { linkModules, RELEASED_MODULES } from '../helpers/modules.js'
import { dfs } from '../helpers/mount.js'
import { freePort } from '../helpers/ports.js'
import { fixtureOf, LAST_RELEASE } from '../helpers/released.js'
import { must } from '../helpers/run.js'
import { until } from '../helpers/until.js'
import { runAlone } from './fleet.js'

const ORDERS = ['012', '021', '102', '120', '201', '210']
const STEPS_PER_PHASE = 8
/** $1 is the device's name, and $2 the number of its step. */
const STEP = `echo "$1 $2" >>log; sync log
  echo "$1 $2" >".note-$1"; mv ".note-$1" note
  cd "$1"; head -c 1M /dev/urandom >"$2.bin"; sha256sum "$2.bin" >>sums
  sqlite3 data.db "PRAGMA journal_mode=WAL; CREATE TABLE IF NOT EXISTS t(n); INSERT INTO t VALUES ($2)"
  git add sums; git -c user.name=a -c user.email=a@example.org commit -qm "$2"; sync sums`
const CHECK = `grep -c "^$1 " log; cd "$1"; sha256sum -c --quiet sums; git fsck --no-progress --no-dangling
  git rev-list --count HEAD; sqlite3 'file:data.db?immutable=1' 'SELECT count(*) FROM t; PRAGMA integrity_check'`

class Device {
  member: Member
  steps = 0
  #isWriting = false
  #isUpgraded = false
  #work = Promise.resolve()

  constructor(
    readonly name: string,
    readonly parent: string,
    readonly port: number,
    options: MemberOptions,
  ) {
    this.member = new Member(name, parent, { port }, options)
  }

  get isStorage(): boolean {
    return this.name === 'box'
  }

  shell(script: string, ...args: string[]): Promise<string> {
    return must('sh', ['-ec', script, 'sh', ...args], { cwd: this.member.dir })
  }

  start(): Promise<void> {
    return this.isStorage ? this.member.serve() : this.member.mount()
  }

  /** Stops the daemon with the new command. The next start is that of this build. */
  async stopForUpgrade(): Promise<void> {
    const { code, stderr } = await dfs(['--store', this.member.store, 'stop'])
    assert.equal(code, 0, `${this.name}: dfs stop: ${stderr}`)
    await rmdir(this.member.dir)
    this.member = new Member(this.name, this.parent, { port: this.port })
    this.#isUpgraded = true
  }

  startWriting(): void {
    this.#isWriting = !this.isStorage
    this.#work = this.#write()
    // `stopWriting` reports a failure.
    this.#work.catch(() => (this.#isWriting = false))
  }

  stopWriting(): Promise<void> {
    this.#isWriting = false
    return this.#work
  }

  async writePhase(): Promise<void> {
    const goal = this.steps + STEPS_PER_PHASE
    await until(`${this.name} has written`, () => !this.#isWriting || this.steps > goal)
    if (!this.#isWriting) await this.#work
  }

  async #write(): Promise<void> {
    while (this.#isWriting)
      await this.shell(STEP, this.name, String(++this.steps)).catch((error: Error) => {
        const release = this.#isUpgraded ? 'this build' : 'the last release'
        throw new Error(`${this.name}, step ${this.steps}, with ${release}: ${error.message}\n${this.member.log}`)
      })
  }
}

const writePhase = (devices: Device[]) => Promise.all(devices.map((device) => device.writePhase()))

async function startRelease(parent: string, program: string, order: string, names: string[]): Promise<Device[]> {
  const devices: Device[] = []
  for (const name of names) {
    const device = new Device(name, parent, await freePort(), { program })
    const peers = devices.flatMap(({ member }) => ['--peer', member.address])
    if (devices.length === 0) await device.member.dfs('create', '--order', order)
    else {
      const words = await devices[0].member.dfs('invite', ...(device.isStorage ? ['--storage'] : []))
      await device.member.join(words.trim(), ...peers)
    }
    await device.start()
    if (!device.isStorage)
      await until(`${name} can write`, () => device.shell('git init -q "$1"; touch log; sync log; echo done', name))
    devices.push(device)
  }
  return devices
}

async function checkWork(reader: Device, writers: Device[]): Promise<void> {
  for (const { name, steps } of writers)
    assert.equal((await reader.shell(CHECK, name)).trim(), [steps, steps, steps, 'ok'].join('\n'))
}

async function checkAll(devices: Device[]): Promise<void> {
  const writers = devices.filter(({ isStorage }) => !isStorage)
  for (const writer of writers) await writer.stopWriting()
  for (const { member } of writers) await member.dfs('sync', '--wait')
  await until(
    'all have the same tree',
    async () => new Set(await Promise.all(writers.map(({ member }) => member.listing()))).size === 1,
  )
  for (const reader of writers) await checkWork(reader, writers)
  for (const { member } of devices) await member.dfs('fsck', '--data')
  await writers[0].member.dfs('fsck', '--compare')
}

/** A new device gets the drive from the storage device alone. */
async function checkStorage(box: Device, writers: Device[]): Promise<void> {
  const key = await writers[0].member.key()
  for (const { member } of writers) await member.dfs('stop')
  const reader = new Device('reader', box.parent, await freePort(), {})
  await reader.member.join(key, '--peer', box.member.address)
  await reader.start()
  await until('the storage device has served all the work', () => checkWork(reader, writers).then(() => true))
}

async function upgradeInTurn(devices: Device[], inOrder: Device[]): Promise<void> {
  for (const [i, device] of inOrder.entries()) {
    await device.stopWriting()
    await device.stopForUpgrade()
    await device.start()
    device.startWriting()
    await until(`${device.name} names the devices to upgrade, and no others`, async () => {
      const { verdict } = await device.member.status()
      const text = [verdict!, ...verdict!.others].find(({ code }) => code === 'upgrade')?.text ?? ''
      return inOrder.every(({ name }, j) => j === i || text.includes(name) === j > i)
    })
    await writePhase(devices)
  }
  await checkAll(devices)
  await checkStorage(devices[2], devices.slice(0, 2))
}

async function upgradeTogether(devices: Device[], inOrder: Device[]): Promise<void> {
  for (const device of inOrder) await device.stopWriting()
  for (const { member } of inOrder) await member.dfs('sync')
  for (const device of inOrder) await device.stopForUpgrade()
  for (const device of inOrder) await device.start()
  for (const device of inOrder) await until('there is a quorum', () => device.shell('touch log; echo done'))
  for (const device of inOrder) device.startWriting()
  await writePhase(devices)
  await checkAll(devices)
}

const DRIVES = {
  causal: { names: ['anna', 'bert', 'box'], upgrade: upgradeInTurn },
  raft: { names: ['anna', 'bert', 'carl'], upgrade: upgradeTogether },
}

const { values } = parseArgs({
  options: {
    seeds: { type: 'string', default: '6' },
    from: { type: 'string', default: '1' },
    only: { type: 'string' },
  },
})

runAlone(join(tmpdir(), 'dfs-upgrade-'), async (parent) => {
  const [seeds, from] = [values.seeds, values.from].map(Number)
  const drives = Object.entries(DRIVES).filter(([order]) => order === (values.only ?? order))
  assert.ok(drives.length > 0, '--only takes causal or raft')
  assert.ok(Number.isInteger(seeds + from) && seeds > 0 && from > 0, '--seeds and --from take positive integers')
  await must('tar', ['-xJf', fixtureOf(LAST_RELEASE, 'dfs.tar.xz'), '-C', parent])
  linkModules(parent, RELEASED_MODULES)
  for (let seed = from; seed < from + seeds; seed++) {
    for (const [order, { names, upgrade }] of drives) {
      const dir = join(parent, 'devices')
      await mkdir(dir)
      const devices = await startRelease(dir, join(parent, 'dist/bin/dfs.js'), order, names)
      if (order === 'raft') await devices[0].member.dfs('quorum', ...names)
      const inOrder = [...ORDERS[seed % ORDERS.length]].map((index) => devices[Number(index)])
      console.log(`seed ${seed}, ${order}: upgrading ${inOrder.map(({ name }) => name).join(', ')}`)
      // Release 1.2 refuses the first lock of a device that is switching to another voter.
      for (const device of order === 'raft' ? devices : [])
        await until('locks work', () => device.shell('flock -n log echo done'))
      for (const device of devices) device.startWriting()
      await writePhase(devices)
      await upgrade(devices, inOrder)
      console.log(`  every device has the results of all ${devices.reduce((sum, { steps }) => sum + steps, 0)} steps`)
      await closeMembers()
      await removeAll(dir)
    }
  }
})

/**
 * Two daemons that are never on together take turns through a mailbox, with git and SQLite, and are killed in the
 * middle of their syncs.
 */
import test, { type Assert } from 'brittle'
import { existsSync, promises as fs } from 'node:fs'
import { join } from 'node:path'
import { Client } from '../../lib/client/client.js'
import { joinDrive, TestDevice } from '../helpers/devices.js'
import { FaultyDevice } from '../helpers/faulty.js'
import { IS_LONG } from '../helpers/long.js'
import { kill, processesOf } from '../helpers/mount.js'
import { need } from '../helpers/programs.js'
import { Provider } from '../helpers/provider.js'
import { shell } from '../helpers/run.js'
import { AWS, NO_S3, S3Server } from '../helpers/s3.js'
import { settled } from '../helpers/settled.js'
import { smallDisk } from '../helpers/small-disk.js'
import { until } from '../helpers/until.js'

/** The steps at which the daemon is killed in one turn. They are places of inject-faults.ts. */
interface Turn {
  collecting?: string
  posting?: string
}

const POSTING = ['pack-posted', 'entries-posted', 'letter-posted']
/** A device removes its packs once the other has confirmed them, which is in its second turn at the earliest. */
const COLLECTING = ['entries-collected', 'chunk-collected', 'pack-removed']
/** Each step of posting is followed by each step of collecting. */
const ALL_TURNS: Turn[] = Array.from({ length: 10 }, (_, i) => ({
  posting: POSTING[Math.floor(i / 3) % 3],
  ...(i > 0 && { collecting: COLLECTING[(i - 1) % 3] }),
}))
const ENVIRONMENT = { ...AWS, DFS_SUPERVISE: 'off' }
const WORK = `
  git init -q
  head -c 2000000 /dev/urandom > blob
  git add blob && git -c user.name=test -c user.email=test@example.org commit -qm turn
  sqlite3 db 'CREATE TABLE IF NOT EXISTS turn(data); INSERT INTO turn VALUES (randomblob(200000))'
  head -c 20000000 /dev/urandom > large`
const CHECK = `git fsck --strict && git rev-list --count HEAD && sqlite3 db 'PRAGMA integrity_check; SELECT count(*) FROM turn'`

/** A daemon that is not going to be killed starts in half the time without the faults. */
async function mount(device: TestDevice, { hasFaults = false } = {}): Promise<void> {
  const { code, stderr } = await device.dfs(
    ['mount', device.dir],
    hasFaults ? {} : { env: { NODE_OPTIONS: undefined } },
  )
  if (code !== 0) throw new Error(`dfs mount: ${stderr}`)
}

async function apart(target: string, devices: TestDevice[]): Promise<void> {
  const [a, b] = devices
  await mount(a)
  await joinDrive(a, b)
  await mount(b)
  await settled(devices)
  for (const device of devices) {
    await device.ok('mailbox', 'add', 'box', target)
    await device.unmount()
  }
}

/** The daemon kills itself at a step that only a sync of its mailbox reaches. `begin` lets it sync. */
async function killAt(t: Assert, device: FaultyDevice, step: string, begin: string[]): Promise<void> {
  const wasReached = () => !existsSync(join(device.scratch, step))
  device.inject(step, 'kill-once')
  // The daemon may begin a sync by itself, and die before it has answered.
  await device.dfs(begin)
  const client = await Client.connect(device.store).catch(() => undefined)
  await client?.syncMailbox('box').catch(() => {})
  await client?.close()
  t.ok(wasReached(), `killed at ${step}`)
  for (const pid of processesOf(device.store)) kill(pid)
  await until('the daemon is dead', () => processesOf(device.store).length === 0)
}

/** In each turn, a device collects the work of the other one, and posts its own. */
async function takeTurns(t: Assert, target: string, usualTurns: Turn[]): Promise<void> {
  need('git', 'sqlite3')
  const devices = ['anna', 'bert'].map((name) => new FaultyDevice(t, name, ENVIRONMENT))
  await apart(target, devices)
  const turns = IS_LONG ? ALL_TURNS : usualTurns
  let tree = ''
  for (const [turn, { collecting, posting }] of turns.entries()) {
    const device = devices[turn % 2]
    if (collecting) await killAt(t, device, collecting, ['mount', device.dir])
    await mount(device, { hasFaults: posting !== undefined })
    await device.ok('mailbox', 'sync')
    if (turn > 0) {
      t.is(await device.tree(), tree)
      t.is(await shell(CHECK, { cwd: device.dir }), `${turn}\nok\n${turn}\n`)
    }
    if (turn < turns.length - 1) {
      // Nothing is posted before the fault is in place.
      if (posting) await device.ok('pause')
      await shell(WORK, { cwd: device.dir })
      await device.ok('sync')
      if (posting) await killAt(t, device, posting, ['resume']).then(() => mount(device))
      tree = await device.tree()
    }
    await device.unmount()
  }
  for (const device of [...devices, ...devices]) await device.ok('mailbox', 'sync')
  for (const device of devices)
    t.ok((await device.status()).mailboxes![0].storedBytes < 20_000, 'the mailbox has drained')
}

test('through a folder on exFAT', { skip: process.geteuid!() !== 0 }, async (t) => {
  need('mkfs.exfat', 'mount.exfat-fuse')
  const turns = [{ posting: 'pack-posted' }, { collecting: 'entries-collected' }, { collecting: 'pack-removed' }]
  await takeTurns(t, join(await smallDisk(t, 'exfat', 200, () => {}), 'box'), turns)
})

test('through an S3 server', { skip: NO_S3 !== undefined }, async (t) => {
  const turns = [{ posting: 'entries-posted' }, { collecting: 'chunk-collected' }]
  await takeTurns(t, `s3://drive/box?endpoint=${(await S3Server.start(t)).url}`, turns)
})

test('a mailbox that hangs blocks neither the drive nor the unmount', async (t) => {
  const provider = await Provider.start(t)
  const [a, b] = ['anna', 'bert'].map((name) => new TestDevice(t, name, ENVIRONMENT))
  await apart(provider.address, [a, b])
  provider.behaviour = () => new Promise(() => {})
  await a.mount()
  await fs.writeFile(a.path('f'), 'text')
  t.ok((await a.ok('status')).includes('have not been posted yet'))
  t.ok((await a.ok('unmount', '--wait', '1', a.dir)).includes('Not all of that is in a mailbox yet'))
})

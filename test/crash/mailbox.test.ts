/** Two daemons that are never on together take turns through a mailbox, with git and SQLite, and are killed at random. */
import test, { type Assert } from 'brittle'
import { promises as fs } from 'node:fs'
import { join } from 'node:path'
import { Client } from '../../lib/client/client.js'
import { twoDevices, type TestDevice } from '../helpers/devices.js'
import { IS_LONG } from '../helpers/long.js'
import { need } from '../helpers/programs.js'
import { Provider } from '../helpers/provider.js'
import { shell, sleep } from '../helpers/run.js'
import { AWS, NO_S3, S3Server } from '../helpers/s3.js'
import { smallDisk } from '../helpers/small-disk.js'
import { seeded } from '../sim/network.js'

const TURNS = IS_LONG ? 16 : 3
const WORK = `
  git init -q
  head -c 2000000 /dev/urandom > blob
  git add blob && git -c user.name=test -c user.email=test@example.org commit -qm turn
  sqlite3 db 'CREATE TABLE IF NOT EXISTS turn(data); INSERT INTO turn VALUES (randomblob(200000))'
  head -c 20000000 /dev/urandom > large`
const CHECK = `git fsck --strict && git rev-list --count HEAD && sqlite3 db 'PRAGMA integrity_check; SELECT count(*) FROM turn'`

async function apart(t: Assert, target: string): Promise<TestDevice[]> {
  const devices = await twoDevices(t)
  for (const device of devices) {
    Object.assign(device.env, AWS, { DFS_SUPERVISE: 'off' })
    await device.ok('mailbox', 'add', 'box', target)
    await device.unmount()
  }
  return devices
}

async function takeTurns(t: Assert, target: string): Promise<void> {
  need('git', 'sqlite3')
  const [devices, random] = [await apart(t, target), seeded(target.length)]
  const killWhileSyncing = async (device: TestDevice) => {
    const client = (await Client.connect(device.store))!
    await client.sync()
    const syncing = client.syncMailbox('box').catch(() => {})
    await sleep(random() * 700)
    process.kill(client.pid, 'SIGKILL')
    await syncing.then(() => client.closed)
    await device.mount()
  }
  let tree = ''
  for (let turn = 0; turn <= TURNS; turn++) {
    const device = devices[turn % 2]
    await device.mount()
    await killWhileSyncing(device)
    await device.ok('mailbox', 'sync')
    if (turn > 0) {
      t.is(await device.tree(), tree)
      t.is(await shell(CHECK, { cwd: device.dir }), `${turn}\nok\n${turn}\n`)
    }
    if (turn < TURNS) {
      await shell(WORK, { cwd: device.dir })
      if (turn % 3 > 0) await killWhileSyncing(device)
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
  await takeTurns(t, join(await smallDisk(t, 'exfat', 200, () => {}), 'box'))
})

test('through an S3 server', { skip: NO_S3 !== undefined }, async (t) => {
  await takeTurns(t, `s3://drive/box?endpoint=${(await S3Server.start(t)).url}`)
})

test('a mailbox that hangs blocks neither the drive nor the unmount', async (t) => {
  const provider = await Provider.start(t)
  const [a] = await apart(t, provider.address)
  provider.behaviour = () => new Promise(() => {})
  await a.mount()
  await fs.writeFile(a.path('f'), 'text')
  t.ok((await a.ok('status')).includes('have not been posted yet'))
  t.ok((await a.ok('unmount', '--wait', '1', a.dir)).includes('Not all of that is in a mailbox yet'))
})

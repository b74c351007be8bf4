/** Setting a device aside discards none of the work that it has left in a mailbox or on a storage device. */
import test, { type Assert } from 'brittle'
import { randomBytes } from 'node:crypto'
import { renameSync } from 'node:fs'
import type { Drive } from '../../lib/drive.js'
import { recoverFiles } from '../../lib/join/recover-files.js'
import { decodeZ32 } from '../../lib/keys/zbase32.js'
import { Household } from '../helpers/household.js'
import { turns, withMailbox } from '../helpers/mailbox.js'
import { settled } from '../helpers/settled.js'
import { keepsAll, storing } from '../helpers/storing.js'
import { until } from '../helpers/until.js'

const THESIS = randomBytes(300_000)

async function lateFinding(drive: Drive) {
  const { verdict } = await drive.status()
  return [verdict!, ...verdict!.others].find(({ code }) => code === 'late-files')
}

/** The laptop has posted its last work, and the desk has not collected it. */
async function posted(t: Assert, work = (laptop: Drive) => laptop.fs.writeFile('/thesis', THESIS)) {
  const { drives, dir } = await withMailbox(t, { devices: ['desk', 'laptop'] })
  const [desk, laptop] = drives
  await turns(desk, laptop, desk)
  await work(laptop)
  await turns(laptop)
  const { device } = await laptop.status()
  const { liveness } = desk.replica
  const heardMs = liveness.heardMs.bind(liveness)
  const leftMs = Date.now()
  liveness.heardMs = (key) => (heardMs(key) <= leftMs ? leftMs - 60_000 : heardMs(key))
  const hidden = async <T>(run: () => Promise<T>): Promise<T> => {
    renameSync(dir, `${dir}.away`)
    return run().finally(() => renameSync(`${dir}.away`, dir))
  }
  const setAside = (isForced = false) => desk.setDevice(device, { isAside: true, isForced })
  return { desk, hidden, setAside }
}

test('the mailbox is collected first', async (t) => {
  const { desk, hidden, setAside } = await posted(t)
  await t.exception(hidden(setAside), /mailbox box may have the device's last changes/)
  await setAside()
  t.ok(THESIS.equals(await desk.fs.readFile('/thesis')))
  await turns(desk)
  t.absent(await lateFinding(desk))
})

test('files that turn up in a mailbox later are reported, and can be copied', async (t) => {
  const { desk, hidden, setAside } = await posted(t)
  await hidden(() => setAside(true))
  await turns(desk)
  t.ok((await lateFinding(desk))?.advice?.includes('dfs mailbox recover box'))
  const { folder, files, isAside } = await desk.recoverMailbox('box')
  t.alike([files, isAside], [1, true])
  t.ok(folder!.includes('laptop'))
  t.ok(THESIS.equals(await desk.fs.readFile(`${folder}/thesis`)))
  t.absent(await lateFinding(desk))
  await t.exception(desk.fs.stat('/thesis'), /no such file/, 'the end of its log has not moved')
})

test('late entries without files are not reported', async (t) => {
  const { desk, hidden, setAside } = await posted(t, (laptop) => laptop.fs.chmod('/', 0o750))
  await hidden(() => setAside(true))
  await turns(desk)
  t.absent(await lateFinding(desk))
})

test('files on a storage device are reported and kept until their device has resynced', async (t) => {
  const home = new Household(t)
  const [desk, laptop] = [await home.add('desk'), await home.add('laptop')]
  const box = await storing(t, await desk.drive.key('storage'), [desk.address])
  await desk.drive.addDevice((await box.drive.status()).device, 'storage', 'box')
  await settled([desk.drive, laptop.drive, box.drive])
  const { device } = await laptop.drive.status()
  const network = () => ({ ...desk.drive, network: desk.swarm }) as never
  const late = () => desk.swarm.late!.list().filter(({ hasFiles, isRecovered }) => hasFiles && !isRecovered)
  const meet = async (one: typeof desk | typeof box, ...peers: string[]) => {
    await one.stop()
    one.peers = peers
    await one.start()
  }
  for (const name of ['/thesis', '/sequel']) {
    await desk.stop()
    await meet(laptop, box.address)
    await laptop.drive.fs.writeFile(name, Buffer.concat([THESIS, Buffer.from(name)]))
    await laptop.drive.sync()
    await keepsAll(box, laptop)
    await Promise.all([laptop.stop(), box.stop()])
    await meet(desk)
    // Asking starts the silence of a device that has not been heard. A second resync needs an hour's distance.
    desk.drive.replica.liveness.heardMs(decodeZ32(device))
    home.skip(3_600_000)
    await desk.drive.setDevice(device, { isAside: true, isForced: true })
    await meet(box, desk.address)
    await until('the files are reported', () => late().length > 0)
    await until('the storage device has collected its garbage', () => box.drive.gc(undefined, { keepHistory: false }))
    const { folder, files } = await recoverFiles(network(), 'laptop')
    t.is(files, 1, 'only the files of this absence')
    t.is((await desk.drive.fs.readFile(`${folder}${name}`)).length, THESIS.length + name.length)
    t.alike(late(), [])

    await meet(laptop, desk.address)
    await new Promise<void>((resolve) => (laptop.drive.onResync = resolve))
    await meet(laptop, desk.address)
    await until('the file is back', () => desk.drive.fs.stat(name))
    await settled([desk.drive, laptop.drive])
    await keepsAll(box, desk)
    await until('nothing is offered any more', () => desk.swarm.late!.list().length === 0)
  }
})

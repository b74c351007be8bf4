/** The rules of a mailbox, on drives in this process. crash/mailbox has real daemons, and sim/mailbox a faulty provider. */
import test from 'brittle'
import { randomBytes } from 'node:crypto'
import { readFileSync, renameSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { Drive } from '../../lib/drive.js'
import { openRandom } from '../../lib/seal/random-nonce.js'
import { names } from '../helpers/group.js'
import { setKnobs } from '../helpers/knobs.js'
import { IS_LONG } from '../helpers/long.js'
import { LIMIT_BYTES, turns, withMailbox } from '../helpers/mailbox.js'
import { unpacked } from '../helpers/released.js'
import { bytesOf, get, put } from '../helpers/saving.js'
import { codeOf, scratchDir } from '../helpers/scratch.js'
import { smallDisk } from '../helpers/small-disk.js'
import { until } from '../helpers/until.js'

test('a file arrives on the first trip, and counts as a second copy only after the trip back', async (t) => {
  const {
    drives: [a, b],
    objects,
  } = await withMailbox(t)
  await put(a, '/secret-name', 'secret text '.repeat(10_000))
  t.alike(
    (await a.syncMailbox('box')).waiting.map(({ name }) => name),
    ['bert'],
  )
  t.absent(objects(/letter|pack|entries/).some((path) => /secret|anna/.test(readFileSync(path, 'latin1'))))
  t.is((await a.status()).verdict!.level, 'danger')
  await turns(b, a, b, a, b)
  t.is((await get(b, '/secret-name')).length, 120_000)
  t.is((await a.status()).copies, 2)
  t.alike(objects(), [])
  t.is((await a.syncMailbox('box')).sentBytes, 0)
})

test('objects that the holder of a mailbox changes, exchanges or puts back change no file', async (t) => {
  const {
    drives: [a, b],
    objects,
  } = await withMailbox(t)
  const posted = () => objects(/letter|pack|entries/).map((path) => ({ path, bytes: readFileSync(path) }))
  await put(a, '/f', 'first')
  await turns(a)
  const first = posted()
  await turns(b, a)
  await put(a, '/f', 'second')
  await turns(a)
  const second = posted()
  for (const forge of [
    (i: number) => second[i].bytes.map((byte, at) => byte ^ Number(at % 50 === 30)),
    (i: number) => second.at(i - 1)!.bytes,
    (i: number) => first[i % first.length].bytes,
  ]) {
    for (const [i, { path }] of second.entries()) writeFileSync(path, forge(i))
    await turns(b)
    t.is(await get(b, '/f'), 'first')
  }
  await turns(a, b, a, b)
  t.is(await get(b, '/f'), 'second', 'the sender posts them again')
  for (const { path, bytes } of first) writeFileSync(path, bytes)
  await turns(b, a)
  t.alike([await get(a, '/f'), await get(b, '/f'), await names(b)], ['second', 'second', ['f']])
})

test('a file is readable while its content is still in the mailbox', async (t) => {
  const [a, b] = (await withMailbox(t)).drives
  const content = randomBytes(1 << 20)
  await put(a, '/f', content)
  await b.holdDownloads(60_000)
  await turns(a, b)
  t.is((await b.locality('/f')).bytesHere, 0)
  t.ok((await bytesOf(b, '/f')).equals(content))
})

test('a changed file shows its new contents as soon as a sync has returned', async (t) => {
  const [a, b] = (await withMailbox(t)).drives
  await put(a, '/f', 'old')
  await turns(a, b)
  await put(a, '/f', 'newer')
  await b.holdDownloads(60_000)
  await turns(a, b)
  await until('the old contents are shown', async () => (await b.stat('/f')).size === 3)
  await b.holdDownloads(0)
  await turns(b)
  t.is(await get(b, '/f'), 'newer')
})

for (const diskMiB of [undefined, 30]) {
  const options = { skip: diskMiB !== undefined && (!IS_LONG || process.geteuid!() !== 0) }
  test(
    `small files go first, and one that exceeds the ${diskMiB ? 'disk' : 'limit'} takes several trips`,
    options,
    async (t) => {
      const parent = diskMiB ? await smallDisk(t, 'tmpfs', diskMiB, () => {}) : undefined
      const {
        drives: [a, b],
        objects,
      } = await withMailbox(t, { parent })
      const large = randomBytes(70 << 20)
      await put(a, '/large', large)
      t.ok((await a.syncMailbox('box')).isFull)
      await put(a, '/small', randomBytes(500_000))
      await turns(a, b)
      t.ok(objects().reduce((sum, path) => sum + statSync(path).size, 0) <= LIMIT_BYTES)
      t.is((await b.locality('/small')).bytesElsewhere, 0)
      for (let trip = 0; trip < 20 && objects().length > 0; trip++) await turns(b, a)
      t.alike(objects(), [])
      t.ok((await bytesOf(b, '/large')).equals(large))
    },
  )
}

test('a damaged pack is posted again, and many small objects are combined', async (t) => {
  setKnobs(t, { 'pack-poster.MAX_SMALL_OBJECTS': 3 })
  const {
    drives: [a, b],
    objects,
  } = await withMailbox(t)
  for (let i = 0; i < 12; i++) await put(a, `/${i}`, randomBytes(20_000)).then(() => turns(a))
  t.ok(objects().length <= 8)
  for (const path of objects(/pack/)) writeFileSync(path, readFileSync(path).fill(0, 100, 200))
  await turns(b)
  t.ok(/cannot be read.*later trip/.test((await b.mailboxes())[0].delays.join()))
  await turns(a, b)
  t.is((await b.locality('/')).bytesHere, 12 * 20_000)
})

test('nothing is posted for a device that is connected, or that has removed the mailbox', async (t) => {
  const {
    group,
    drives: [a, b],
    objects,
  } = await withMailbox(t)
  await turns(a, b)
  await group.together()
  await turns(a, b)
  await put(a, '/f', randomBytes(100_000))
  t.is((await a.syncMailbox('box')).sentBytes, 0)
  await group.apart()
  t.alike(await b.removeMailbox('box'), { isCleared: true })
  await put(a, '/g', randomBytes(100_000))
  await turns(a)
  t.alike(objects(), [])
})

test('a removal travels through the mailbox, and the removed device opens nothing after it', async (t) => {
  const {
    drives: [a, b, thief],
    objects,
  } = await withMailbox(t, { devices: ['anna', 'bert', 'thief'] })
  const opened = () =>
    objects(/letter|entries/).filter((path) => {
      const name = Buffer.from(`dfs backup 1\0${path.split('/').slice(-2).join('/')}`)
      try {
        return openRandom({ epochs: thief.keys.epochs, purpose: 'snapshot' }, readFileSync(path), name)
      } catch {
        return false
      }
    })
  const { device } = await thief.status()
  t.is(await codeOf(() => a.removeDevice(device)), 'EBUSY', 'its changes have to be collected first')
  await turns(a, b, thief, a, b, thief, a, b, thief, a, b)
  t.ok(opened().length > 0)
  await a.removeDevice(device)
  await put(thief, '/late', 'late')
  await put(a, '/new', 'new')
  await turns(thief, a, b)
  t.is(await codeOf(() => turns(thief)), 'KEY_KIND')
  t.alike(opened(), [])
  await turns(a, b)
  t.alike([await names(a), await get(b, '/new')], [['new'], 'new'])
})

test('a mailbox shows a removal by a device that counts as removed, and the user can follow it', async (t) => {
  const {
    drives: [a, b, thief],
  } = await withMailbox(t, { devices: ['anna', 'bert', 'thief'] })
  await turns(a, b, thief, a, b, thief, a, b, thief, a, b)
  const [anna, stolen] = [(await a.status()).device, (await thief.status()).device]
  // The next review would end anna's log. She would then have to resync, which takes a link.
  b.replica.roster.review = () => {}
  await thief.removeDevice(anna, { isForced: true })
  await turns(thief, b)
  await a.removeDevice(stolen, { isForced: true })
  await turns(a, b, b)
  t.ok((await b.status()).warnings?.some((text) => text.includes(`dfs devices follow ${anna.slice(0, 12)}`)))
  await b.followDevice(anna, { confirmed: (await b.planFollow(anna)).toConfirm })
  await put(a, '/new', 'new')
  await until('the file has arrived', () => turns(b, a, b).then(() => get(b, '/new')))
  t.alike([await get(b, '/new'), b.membership.standing.includes(thief.device.publicKey)], ['new', false])
})

test('posting at an unmount does not count as the sync that a removal requires', async (t) => {
  const [a, b] = (await withMailbox(t)).drives
  const { device } = await b.status()
  await put(b, '/last', 'last')
  await turns(b)
  await put(a, '/f', 'text')
  t.alike((await a.handOver()).postedTo, ['box'])
  t.is(await codeOf(() => a.removeDevice(device)), 'EBUSY')
  await turns(a)
  await a.removeDevice(device)
  t.is(await get(a, '/last'), 'last')
})

test('a removal is refused if the last sync could not collect the changes of that device', async (t) => {
  const {
    drives: [a, lost, idle],
    objects,
  } = await withMailbox(t, { devices: ['anna', 'lost', 'idle'] })
  await turns(a, lost, idle, a, lost, idle, a)
  const known = objects(/entries|letter/)
  await put(lost, '/last', 'last')
  await turns(lost)
  const { device } = await lost.status()
  for (const kind of [/letter/, /entries/]) {
    const path = objects(kind).find((one) => !known.includes(one))!
    const intact = readFileSync(path)
    writeFileSync(path, Buffer.alloc(intact.length))
    await turns(a)
    t.is(await codeOf(() => a.removeDevice(device)), 'EBUSY', `with a damaged ${kind.source} object`)
    await t.execution(a.planRemoval((await idle.status()).device), 'another device can be removed')
    writeFileSync(path, intact)
  }
  await turns(a)
  await a.removeDevice(device)
  t.is(await get(a, '/last'), 'last')
})

test('a drive with a replication factor gets its copies through a mailbox', async (t) => {
  const { group, drives } = await withMailbox(t)
  const [a, b] = drives
  await a.setConfig('replication', '2')
  await group.together()
  await until('both offer their disks', async () =>
    (await a.devices()).every(({ placement }) => placement?.capacityBytes),
  )
  await group.apart()
  const content = randomBytes(2_000_000)
  await put(a, '/f', content)
  await turns(a, b, a, b, a)
  t.ok((await bytesOf(b, '/f')).equals(content))
  t.is((await a.status()).copies, 2)
})

test('a third device is awaited from when it adds the mailbox until it is discarded', async (t) => {
  const [a, b, c] = (await withMailbox(t, { devices: ['anna', 'bert', 'cleo'] })).drives
  const awaited = async () => (await a.syncMailbox('box')).waiting.map(({ name }) => name)
  await put(a, '/f', 'text')
  await turns(a, b)
  t.ok((await awaited()).includes('cleo'))
  c.reports.setStage('left')
  b.reports.take((await c.reports.renew())!, '')
  await turns(b)
  t.absent((await awaited()).includes('cleo'))
})

test('a pause, an unplugged disk, and a drive with a chain get clear errors', async (t) => {
  const {
    drives: [a],
    dir,
  } = await withMailbox(t)
  await a.pause()
  t.is(await codeOf(() => turns(a)), 'EBUSY')
  await a.resume()
  renameSync(dir, `${dir}.away`)
  await t.exception(turns(a), /cannot use the mailbox .* is not mounted/)
  t.ok((await a.status()).verdict!.others.concat((await a.status()).verdict!).some(({ code }) => code === 'mailbox'))
  const chain = await Drive.create(join(scratchDir(t), 'store'), { order: 'chain' })
  t.teardown(() => chain.close())
  t.is(await codeOf(() => chain.addMailbox('box', { address: pathToFileURL(dir).href })), 'EOPNOTSUPP')
})

test('a mailbox of format 1 can be collected', async (t) => {
  const dir = await unpacked(t, 'mailbox-1', 'mailbox.tar.xz')
  const bert = await Drive.open(join(dir, 'bert'))
  t.teardown(() => bert.close())
  await bert.addMailbox('box', { address: pathToFileURL(join(dir, 'usb')).href })
  await turns(bert)
  t.is(await get(bert, '/numbers'), Array.from({ length: 6000 }, (_, i) => `${i + 1}\n`).join(''))
})

/** What programs and the API make a device fetch from another one. */
import test from 'brittle'
import type { Assert } from 'brittle'
import { readFileSync } from 'node:fs'
import { operationsOf } from '../../mount/router.js'
import { mountKernel } from '../../mount/kernel/mount.js'
import { driveElsewhere, takeAway } from '../helpers/elsewhere.js'
import { fixKey } from '../helpers/fixed-key.js'
import { LinkedDrive } from '../helpers/linked-drive.js'
import { mountpoint } from '../helpers/memmount.js'
import { shell } from '../helpers/run.js'
import { codeOf, scratchDir } from '../helpers/scratch.js'
import { until } from '../helpers/until.js'

const KIB = 1 << 10
const MIB = 1 << 20
/** With some keys, the first files of a folder also follow each other in its listing, and dfs guesses in that order. */
const KEY = 2
const names = (count: number): string[] => Array.from({ length: count }, (_, i) => String(100 + i))

test('a device with a cache fetches ahead of programs', async (t) => {
  const randomBytes = fixKey(t, KEY)
  const home = await LinkedDrive.create(t)
  const far = await home.join(t, { cacheBytes: 256 * MIB })
  const dir = await mountpoint(t)
  const mount = await mountKernel({ dir, operations: operationsOf(far.drive) })
  t.teardown(() => mount.unmount().catch(() => mount.unmount({ lazy: true })), { force: true, order: -2 })

  async function fill(folder: string, count: number, bytes: number): Promise<Buffer[]> {
    await home.drive.mkdir(folder)
    const contents = names(count).map(() => randomBytes(bytes))
    for (const [i, name] of names(count).entries()) await home.drive.fs.writeFile(`${folder}/${name}`, contents[i])
    // Below the root, the order of a listing also depends on the folder's random id.
    let listed = ''
    for await (const { name } of home.drive.opendir(folder)) listed += `${name.toString()} `
    if (listed.includes('100 101 ')) {
      await home.drive.rm(folder, { recursive: true })
      return fill(folder, count, bytes)
    }
    await far.hears(home)
    home.served.length = 0
    return contents
  }
  const servedBytes = (): number =>
    home.served.reduce((sum, id) => sum + home.drive.chunks.get(home.drive.chunks.findById(id))!.len, 0)

  await t.test(
    'files that follow those which were read arrive by themselves, through the mount and the API',
    async (t) => {
      for (const folder of ['/mount', '/api']) {
        const contents = await fill(folder, 12, 10 * KIB)
        if (folder === '/mount') await shell(`cd ${dir}/mount; cat 100 101 102 >/dev/null`)
        else for (const name of names(3)) await far.read(`${folder}/${name}`)
        await far.has(folder)
        for (const [i, name] of names(12).entries()) t.ok(contents[i].equals(await far.read(`${folder}/${name}`)))
        t.is(servedBytes(), 120 * KIB, 'each file came once')
      }
    },
  )

  await t.test('a program that reads heads gets little more than those', async (t) => {
    await fill('/photos', 12, 1536 * KIB)
    await shell(`head -qc 65536 ${dir}/photos/* >/dev/null`)
    t.ok(servedBytes() < 7.5 * MIB, `${servedBytes()} bytes of 18 MiB`)
  })

  await t.test(
    'the kernel reads ahead as usual in files that are here',
    { skip: process.geteuid!() !== 0 },
    async (t) => {
      await far.write('/own', randomBytes(MIB))
      await shell(`cat ${dir}/own >/dev/null`)
      t.is(readFileSync(`/sys/class/bdi/${mount.device}/read_ahead_kb`, 'utf8'), '4096\n')
    },
  )

  const switches = {
    'during a pause': [() => far.drive.pause(), () => far.drive.resume()],
    'with prefetch off': [() => far.drive.setConfig('prefetch', 'off'), () => far.drive.setConfig('prefetch', null)],
  }
  for (const [when, [stop, start]] of Object.entries(switches)) {
    await t.test(`${when}, only what is read is fetched`, async (t) => {
      const folder = `/${when}`
      await fill(folder, 12, 10 * KIB)
      await stop()
      for (const name of names(6)) await far.read(`${folder}/${name}`)
      t.is(servedBytes(), 60 * KIB)
      await start()
      await far.read(`${folder}/106`)
      await far.has(folder)
    })
  }
})

test('a guess that brings wrong bytes is not used', async (t) => {
  const randomBytes = fixKey(t, KEY)
  const files = Object.fromEntries(names(8).map((name) => [`/${name}`, randomBytes(10 * KIB)]))
  const { drive, source } = await driveElsewhere(scratchDir(t), files)
  t.teardown(() => drive.close())
  await drive.fs.readFile('/100')
  source.isSlow = true
  const second = drive.fs.readFile('/101')
  await source.asked(8)
  source.wanted[1].answer()
  await second
  source.isSlow = false
  source.lie = (sealed) => randomBytes(sealed.length)
  for (const { answer } of source.wanted) answer()
  t.is(await codeOf(() => drive.fs.readFile('/102')), 'EIO')
  source.lie = null
  t.ok(files['/103'].equals(await drive.fs.readFile('/103')))
})

test('within a file', async (t) => {
  const randomBytes = fixKey(t, KEY)
  async function open(t: Assert) {
    const { drive, source } = await driveElsewhere(scratchDir(t), { '/film': randomBytes(24 * MIB) })
    const file = await drive.open('/film')
    t.teardown(() => file.close().then(() => drive.close()))
    const { ino } = await file.stat()
    const idAt = (off: number): string =>
      drive.chunks.identity(drive.tree.rows.extents(ino, off, off + 1)[0].chunk)!.id.toString('hex')
    return { drive, file, source, wantOf: (off: number) => source.wanted.find(({ id }) => id === idAt(off)) }
  }

  await t.test('a seek cancels what was requested for the old place', async (t) => {
    const { file, source, wantOf } = await open(t)
    source.isSlow = true
    const reads = [file.read(0, MIB)]
    await until('read-ahead has begun', () => wantOf(4 * MIB) !== undefined)
    reads.push(file.read(20 * MIB, 1))
    await until('the new place is requested', () => wantOf(20 * MIB) !== undefined)
    t.ok(wantOf(4 * MIB)!.signal.aborted)
    t.absent(wantOf(0)!.signal.aborted, 'a waiting read goes on')
    for (const { answer } of source.wanted) answer()
    await Promise.all(reads)
  })

  await t.test('after a seek, as much is fetched as was read after the last one', async (t) => {
    const { file, wantOf } = await open(t)
    const readMib = async (from: number, skipBytes = 0): Promise<void> => {
      for (let at = skipBytes; at < MIB; at += 128 * KIB) await file.read(from + at, 128 * KIB)
    }
    await readMib(18 * MIB)
    await file.read(4 * MIB, 128 * KIB)
    t.ok(wantOf(5 * MIB - 1), 'at once')
    await readMib(4 * MIB, 128 * KIB)
    t.absent(wantOf(6 * MIB), 'and no more')
  })

  await t.test('a second pass over content that was evicted is read ahead again', async (t) => {
    const { drive, file, source, wantOf } = await open(t)
    for (let at = 0; at < 24 * MIB; at += MIB) await file.read(at, MIB)
    await drive.arrivals.close()
    await takeAway(drive, source)
    source.wanted.length = 0
    for (let at = 0; at < 2 * MIB; at += MIB) await file.read(at, MIB)
    t.ok(wantOf(4 * MIB))
  })

  await t.test('a program that opens the file again for each range is read ahead', async (t) => {
    const { drive, file, wantOf } = await open(t)
    await file.close()
    for (let at = 8 * MIB; at < 9 * MIB; at += 128 * KIB) {
      const again = await drive.open('/film')
      await again.read(at, 128 * KIB)
      await again.close()
    }
    t.ok(wantOf(11 * MIB))
  })

  await t.test('two readers at different places are both read ahead', async (t) => {
    const { file, wantOf } = await open(t)
    for (let at = 0; at < MIB; at += 128 * KIB) for (const from of [0, 12 * MIB]) await file.read(from + at, 128 * KIB)
    t.ok(wantOf(3 * MIB) && wantOf(15 * MIB))
  })
})

/** The steps from the index of release 1.2 to version 7 and to checksums, on real disks and with the program of that release. */
import test, { type Assert } from 'brittle'
import { cpSync, existsSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { Drive } from '../../lib/drive.js'
import { connect } from '../../lib/store/index/connect.js'
import { hasChecksums } from '../../lib/store/index/page-checks.js'
import { marginBytes } from '../../lib/store/space.js'
import { diskSize } from '../../lib/util/disk-size.js'
import { edit, removeChecksums } from '../helpers/index-file.js'
import { longTest } from '../helpers/long-test.js'
import { need } from '../helpers/programs.js'
import { releasedDfs, unpacked } from '../helpers/released.js'
import { must, run, type Ran } from '../helpers/run.js'
import { codeOf, scratchDir } from '../helpers/scratch.js'
import { smallDisk } from '../helpers/small-disk.js'

async function storeOf(t: Assert, fixture: string): Promise<string> {
  return join(await unpacked(t, fixture, 'store.tar.xz'), 'store')
}

async function open(t: Assert, store: string): Promise<Drive> {
  const drive = await Drive.open(store)
  t.teardown(() => drive.close(), { force: true, order: -1 })
  return drive
}

test('a store with an index of version 7 opens whole', async (t) => {
  const drive = await open(t, await storeOf(t, 'index-7'))
  t.is(await drive.fs.readFile('/docs/notes', 'utf8'), 'second\n')
  t.is(await drive.fs.readFile('/docs/link', 'utf8'), 'second\n')
  t.is((await drive.locality('/docs/notes')).pinned, 'itself')
  t.alike((await drive.fsck({ data: true })).problems, [])
})

test('release 1.2 refuses a store that crashed after its upgrade, and loses nothing of it', async (t) => {
  const program = await releasedDfs(t, 'a25054bb')
  const env = { HOME: scratchDir(t), DFS_DISCOVERY: 'none', NODE_HOST: '127.0.0.1' }
  const store = join(scratchDir(t), 'store')
  await must(process.execPath, [program, '--store', store, 'create'], { env })
  const drive = await open(t, store)
  await drive.fs.writeFile('/log', 'in the WAL\n')
  await drive.sync()
  const file = await drive.fs.open('/log', 'a')
  await file.write('in the redo file\n')
  await file.sync()
  const crashed = join(scratchDir(t), 'store')
  cpSync(store, crashed, { recursive: true })
  await file.close()
  const redo = readFileSync(join(crashed, 'redo'))

  const { stderr } = await run(process.execPath, [program, '--store', crashed, 'ls'], { env })
  t.ok(stderr.includes('the key file has format 4, but this version of dfs supports only up to 3'), stderr)
  t.ok(readFileSync(join(crashed, 'redo')).equals(redo))
  const again = await open(t, crashed)
  t.is(await again.fs.readFile('/log', 'utf8'), 'in the WAL\nin the redo file\n')
  t.alike((await again.fsck({ data: true })).problems, [])
})

test('on a disk without room for the upgrade, a store is not called damaged, and opens later', async (t) => {
  const disk = await smallDisk(t, 'tmpfs', 32, () => {})
  const store = join(disk, 'store')
  cpSync(await storeOf(t, 'index-6'), store, { recursive: true })
  const filler = join(disk, 'filler')
  await t.exception(() => writeFileSync(filler, Buffer.alloc(32 << 20)), /ENOSPC/)
  const fullBytes = statSync(filler).size
  // These leave room for no file of SQLite, and for its WAL-index but no transaction.
  for (const freeBytes of [0, 40 << 10]) {
    writeFileSync(filler, Buffer.alloc(fullBytes - freeBytes))
    t.is(await codeOf(() => Drive.open(store)), 'ENOSPC', `${freeBytes} bytes free`)
  }
  rmSync(filler)
  const sql = connect(join(store, 'index.db'))
  t.is(sql.prepare("SELECT value FROM meta WHERE key = 'index_version'").pluck().get(), 6)
  sql.close()
  const drive = await Drive.open(store)
  t.is(await drive.fs.readFile('/notes', 'utf8').finally(() => drive.close()), 'second\n')
})

/** Returns the path of the index of a new store, which has `mib` MiB more than it needs, and no checksums. */
async function withoutChecksums(parent: string, mib: number): Promise<string> {
  const index = join(parent, 'store', 'index.db')
  const drive = await Drive.create(dirname(index))
  await drive.fs.writeFile('/notes', 'text').finally(() => drive.close())
  edit(index, (sql) => sql.exec(`CREATE TABLE ballast AS SELECT zeroblob(${mib << 20})`))
  removeChecksums(index)
  edit(index, (sql) => sql.pragma('journal_mode = WAL'))
  return index
}

/** Opens the index in another process under strace, which acts on the system calls for it and its copy as `rule` says. */
async function migrate(index: string, ...rule: string[]): Promise<Ran & { trace: string }> {
  const module = new URL('../../lib/store/add-checksums.js', import.meta.url).href
  const script = `(await import(${JSON.stringify(module)})).openWithChecksums(process.argv[1]).close()`
  const paths = [dirname(index), ...['', '-wal', '-shm', '-copy'].map((suffix) => index + suffix)]
  const watched = paths.flatMap((path) => ['-P', path])
  const [output, node] = [`${dirname(index)}.trace`, [process.execPath, '--input-type=module', '-e', script, index]]
  const ran = await run('strace', ['-o', output, ...watched, ...rule, ...node])
  return { ...ran, trace: readFileSync(output, 'utf8') }
}

/** Returns whether the index has checksums, after it has checked that the store is whole and can be changed. */
async function isMigrated(t: Assert, index: string): Promise<boolean> {
  const drive = await Drive.open(dirname(index))
  try {
    await drive.fs.writeFile('/new', 'new')
    await drive.sync()
    const found = [await drive.fs.readFile('/notes', 'utf8'), (await drive.fsck({ data: true })).problems]
    t.alike([...found, (await drive.status()).indexDamage, existsSync(`${index}-copy`)], ['text', [], undefined, false])
    return hasChecksums(drive.db.sql)
  } finally {
    await drive.close()
  }
}

longTest('an index gets checksums only when the disk has room for a copy, and works until then', async (t) => {
  const disk = await smallDisk(t, 'tmpfs', 64, () => {})
  const [index, filler] = [await withoutChecksums(disk, 16), join(disk, 'filler')]
  const { freeBytes, totalBytes } = diskSize(disk)
  writeFileSync(filler, Buffer.alloc(freeBytes - marginBytes(totalBytes) - (16 << 20)))
  t.absent(await isMigrated(t, index))
  rmSync(filler)
  t.ok(await isMigrated(t, index))
})

longTest('the copy for the checksums can be killed, or find the disk full, at any step', async (t) => {
  need('strace')
  t.timeout(600_000)
  const [image, work] = [scratchDir(t), scratchDir(t)]
  await withoutChecksums(image, 2)
  const index = join(work, 'store', 'index.db')
  const reset = (): void => {
    rmSync(dirname(index), { recursive: true, force: true })
    cpSync(image, work, { recursive: true, filter: (path) => !path.includes('/reserve') })
  }
  reset()
  const { trace: all } = await migrate(
    index,
    '-e',
    'trace=/^(pwrite64|f(data)?sync|ftruncate|unlink(at)?|rename(at2?)?)$',
  )
  const calls = Map.groupBy(all.match(/^\w+(?=\()/gm)!, String)
  t.ok([...calls.keys()].some((name) => name.startsWith('rename')))
  for (const [name, { length }] of calls) {
    const steps = Array.from({ length }, (_, n) => n + 1).filter((n) => name !== 'pwrite64' || n % 200 === 1)
    for (const step of steps) {
      for (const fault of ['signal=KILL', 'error=ENOSPC']) {
        reset()
        const rule = `inject=${name}:${fault}:when=${step}`
        const { code, stderr, trace } = await migrate(index, '-e', `trace=${name}`, '-e', rule)
        t.ok(/killed by SIGKILL|INJECTED/.test(trace), rule)
        if (fault.startsWith('error') && code !== 0) t.ok(stderr.includes('its disk is full'), stderr)
        t.ok(await isMigrated(t, index))
      }
    }
  }
})

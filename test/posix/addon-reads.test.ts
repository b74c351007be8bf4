/** Reads that the addon answers by itself return the file's current content, however the file was changed. */
import test from 'brittle'
import type { Assert } from 'brittle'
import { randomBytes } from 'node:crypto'
import { promises as fs, readdirSync, readFileSync, readlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Drive } from '../../lib/drive.js'
import { Filesystem } from '../../mount/filesystem.js'
import { mountKernel, type KernelMount } from '../../mount/kernel/mount.js'
import { mountpoint } from '../helpers/memmount.js'
import { sleep } from '../helpers/run.js'
import { scratchDir } from '../helpers/scratch.js'

const PAGE = 4096
const FILE_PAGES = 512
/** More reads than are needed for a range to be handed to the addon. */
const MANY = 24

/** Counts the reads that the addon passes on to JavaScript. */
class Counting extends Filesystem {
  reads = 0
  override read(...args: Parameters<Filesystem['read']>): ReturnType<Filesystem['read']> {
    this.reads++
    return super.read(...args)
  }
}

interface Bench {
  drive: Drive
  files: Counting
  mount: KernelMount
  path: string
  store: string
  file: fs.FileHandle
  content: Buffer
  differs(): Promise<number[]>
  warm(): Promise<void>
}

/** `pages` is the size of each read. */
async function setUp(t: Assert, pages: number, beforeMount?: (drive: Drive) => Promise<unknown>): Promise<Bench> {
  const store = scratchDir(t)
  const drive = await Drive.create(store)
  t.teardown(() => drive.close(), { force: true, order: 3 })
  await beforeMount?.(drive)
  const dir = await mountpoint(t)
  const files = new Counting(drive)
  const mount = await mountKernel({ dir, operations: files })
  t.teardown(() => mount.unmount().catch(() => mount.unmount({ lazy: true })), { force: true, order: 2 })
  const path = join(dir, 'f')
  const content = randomBytes(FILE_PAGES * PAGE + 100)
  await fs.writeFile(path, content)
  await drive.sync()
  const file = await fs.open(path, 'r+')
  t.teardown(() => file.close(), { force: true, order: 1 })
  const { ino } = await file.stat()
  let seed = 1
  const bench: Bench = {
    drive,
    files,
    mount,
    path,
    store,
    file,
    content,
    /** Drops the kernel's cache, reads at random pages, and returns those where the data differs from `content`. */
    async differs() {
      mount.notifier.invalInode(ino, 0, 0)
      await mount.notifier.drained()
      const wrong: number[] = []
      const { size } = await file.stat()
      for (let i = 0; i < MANY; i++) {
        const page = (seed = (seed * 75 + 74) % 65537) % (Math.floor(size / PAGE) - pages + 1)
        const { buffer, bytesRead } = await file.read(Buffer.alloc(pages * PAGE), 0, pages * PAGE, page * PAGE)
        if (!buffer.subarray(0, bytesRead).equals(bench.content.subarray(page * PAGE, (page + pages) * PAGE)))
          wrong.push(page)
      }
      return wrong
    },
    /** Reads until the addon answers all reads by itself. */
    async warm() {
      const start = files.reads
      for (let before = -1; files.reads !== before;) {
        before = files.reads
        t.alike(await bench.differs(), [])
        if (before - start > 40 * MANY) throw new Error('the addon answers nothing')
      }
    },
  }
  return bench
}

for (const pages of [1, 100])
  test(`reads of ${pages * PAGE} bytes need no JavaScript once there are some, and see each change`, async (t) => {
    const b = await setUp(t, pages)
    await b.warm()

    const patch = randomBytes(300 * PAGE)
    await b.file.write(patch, 0, patch.length, 50 * PAGE + 7)
    patch.copy(b.content, 50 * PAGE + 7)
    t.alike(await b.differs(), [], 'written on the mount, not flushed')
    await b.file.sync()
    await b.warm()
    for (let i = 0; i < 20; i++) {
      const under = b.differs()
      randomBytes(150 * PAGE).copy(b.content, i * 10 * PAGE)
      await b.file.write(b.content, i * 10 * PAGE, 150 * PAGE, i * 10 * PAGE)
      await under
      t.alike(await b.differs(), [], 'written beside reads')
      await b.file.sync()
    }
    await b.warm()

    const other = await b.drive.open('/f', 'r+')
    const whole = randomBytes(b.content.length)
    await other.write(0, whole)
    b.content = whole
    t.alike(await b.differs(), [], 'written by another way')
    await other.sync()
    await b.warm()

    await other.truncate(256 * PAGE)
    await other.truncate(FILE_PAGES * PAGE)
    await other.close()
    b.content = Buffer.concat([whole.subarray(0, 256 * PAGE), Buffer.alloc(256 * PAGE)])
    t.alike(await b.differs(), [], 'cut, and made longer')
    await b.drive.sync()
    t.alike(await b.differs(), [])
  })

for (const pages of [1, 100])
  test(`the addon keeps no removed segment, and leaves damage to those who know what to do (${pages * PAGE} bytes a read)`, async (t) => {
    const b = await setUp(t, pages)
    await b.warm()
    await b.drive.gc(undefined, { keepHistory: false })
    t.alike(await removedButOpen(), [])
    t.alike(await b.differs(), [])
    await b.warm()

    await b.drive.sync()
    for (const name of readdirSync(join(b.store, 'segments'))) {
      const path = join(b.store, 'segments', name)
      const bytes = readFileSync(path)
      for (let at = 4096; at < bytes.length; at += 512) bytes[at] ^= 1
      writeFileSync(path, bytes)
    }
    await t.exception(b.differs(), /EIO/, 'damage is told, and not read')
  })

test('reading a long file to its end needs JavaScript once for each 32 MiB', async (t) => {
  const b = await setUp(t, 1)
  const content = randomBytes(70 * 1024 * 1024)
  await fs.writeFile(`${b.path}2`, content)
  await b.drive.sync()
  const file = await fs.open(`${b.path}2`, 'r')
  t.teardown(() => file.close(), { force: true, order: 1 })
  const { ino } = await file.stat()
  b.mount.notifier.invalInode(ino, 0, 0)
  await b.mount.notifier.drained()
  b.files.reads = 0
  // Not a multiple of the page size, so that reads cross from one range into the next.
  const step = 1_000_000
  for (let at = 0; at < content.length; at += step) {
    const { buffer, bytesRead } = await file.read(Buffer.alloc(step), 0, step, at)
    if (!buffer.subarray(0, bytesRead).equals(content.subarray(at, at + step))) t.fail(`other bytes from ${at} on`)
  }
  t.ok(b.files.reads <= 3, `${b.files.reads} reads`)
})

test('the addon reads the epochs that it knows, and passes on the others', async (t) => {
  const removeKey = async (drive: Drive) => drive.removeDevice((await drive.memberKeys()).at(-1)!.id)
  const b = await setUp(t, 1, removeKey)
  await b.warm()
  b.files.reads = 0
  t.alike(await b.differs(), [])
  t.ok(b.files.reads <= 2, `${b.files.reads} reads`)
  await removeKey(b.drive)
  const half = randomBytes((FILE_PAGES * PAGE) / 2)
  half.copy(b.content)
  await b.file.write(half, 0, half.length, 0)
  await b.drive.sync()
  for (let round = 0; round < 8; round++) t.alike(await b.differs(), [])
})

test('what was read and deleted takes no room', async (t) => {
  const b = await setUp(t, 100)
  await b.warm()
  await b.file.close()
  await fs.rm(b.path)
  await b.drive.sync()
  await b.drive.gc(undefined, { keepHistory: false })
  t.alike(
    readdirSync(join(b.store, 'segments')).filter((name) => name.endsWith('.seg')),
    [],
  )
  t.alike(await removedButOpen(), [])
})

/**
 * Lists deleted segments that this process still holds open. Waits up to two seconds for them to close, because the
 * kernel's read-ahead may still need one.
 */
async function removedButOpen(): Promise<string[]> {
  const find = (): string[] =>
    readdirSync('/proc/self/fd')
      .map((fd) => {
        try {
          return readlinkSync(`/proc/self/fd/${fd}`)
        } catch {
          return ''
        }
      })
      .filter((path) => path.endsWith('.seg (deleted)'))
  for (let i = 0; i < 100 && find().length > 0; i++) await sleep(20)
  return find()
}

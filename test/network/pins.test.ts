/** A pin belongs to the name: it covers whatever is saved or created there. */
import test from 'brittle'
import { randomBytes } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { carryPins } from '../../lib/cache/pinned-names.js'
import { LinkedDrive } from '../helpers/linked-drive.js'
import { codeOf } from '../helpers/scratch.js'

const CACHE = { cacheBytes: 64 << 20 }

/** Replaces `dir`/file. `pause` lets the device with the pin see the state between two steps. */
type Save = (d: LinkedDrive, dir: string, content: Buffer, pause: () => Promise<void>) => Promise<void>

const SAVES: Record<string, Save> = {
  'in place': (d, dir, content) => d.write(`${dir}/file`, content),
  'by rename': async (d, dir, content, pause) => {
    await d.write(`${dir}/new`, content)
    await pause()
    await d.drive.rename(`${dir}/new`, `${dir}/file`)
  },
  'with a backup': async (d, dir, content, pause) => {
    await d.drive.rename(`${dir}/file`, `${dir}/file~`)
    await pause()
    await d.write(`${dir}/file`, content)
  },
  'remove and create': async (d, dir, content, pause) => {
    await d.drive.rm(`${dir}/file`)
    await pause()
    await d.write(`${dir}/file`, content)
  },
  'folder created again': async (d, dir, content, pause) => {
    await d.drive.rm(dir, { recursive: true })
    await pause()
    await d.drive.mkdir(dir)
    await d.write(`${dir}/file`, content)
  },
  'folder swapped': async (d, dir, content, pause) => {
    await d.drive.mkdir(`${dir}.new`)
    await d.write(`${dir}.new/file`, content)
    await d.drive.rename(dir, `${dir}.old`)
    await pause()
    await d.drive.rename(`${dir}.new`, dir)
  },
}

const pinOf = async (d: LinkedDrive, path: string) => (await d.drive.locality(path)).pinned
const pinCount = async (d: LinkedDrive) => (await d.drive.status()).cache.pins

test('a pin survives every way of saving a file or re-creating a folder, on either device', async (t) => {
  const desk = await LinkedDrive.create(t)
  const laptop = await desk.join(t, CACHE)
  const cases = Object.entries(SAVES).flatMap(([how, save]) =>
    ['file', 'folder'].map((what) => {
      const dir = `/${how}, ${what}`
      return { dir, save, pinned: what === 'file' ? `${dir}/file` : dir }
    }),
  )
  for (const { dir } of cases) {
    await desk.drive.mkdir(dir)
    await desk.write(`${dir}/file`, randomBytes(1000))
  }
  await laptop.hears(desk)
  for (const { pinned } of cases) await laptop.drive.pin(pinned)
  await laptop.has('/')

  for (const { dir, save, pinned } of cases) {
    await save(laptop, dir, randomBytes(1000), async () => {
      await pinCount(laptop)
    })
    t.is(await pinOf(laptop, pinned), 'itself', `${dir}, saved here`)
  }
  await desk.hears(laptop)
  for (const { dir } of cases) await desk.drive.rm(`${dir}.old`, { recursive: true }).catch(() => {})
  // Start from empty files, so that only the pin can make the laptop fetch the new content.
  desk.serves = 'none'
  for (const { dir } of cases) await desk.write(`${dir}/file`, Buffer.alloc(0))
  await laptop.hears(desk)
  await laptop.restart()
  desk.serves = 'all'
  await laptop.connect(desk)
  const contents = cases.map(() => randomBytes(50_000))
  for (const [i, { dir, save }] of cases.entries()) {
    await save(desk, dir, contents[i], async () => {
      await laptop.hears(desk)
      await pinCount(laptop)
    })
  }
  await laptop.hears(desk)
  for (const [i, { dir, pinned }] of cases.entries()) {
    await laptop.has(`${dir}/file`, contents[i])
    t.is(await pinOf(laptop, pinned), 'itself', `${dir}, saved elsewhere`)
    t.is((await laptop.drive.evict(`${dir}/file`)).bytesEvicted, 0)
  }
  t.is(await pinCount(laptop), cases.length, 'backups and former folders are not pinned')
})

test('a pin follows a move, waits at an empty path, and can be removed there', async (t) => {
  const desk = await LinkedDrive.create(t)
  const laptop = await desk.join(t, CACHE)
  await desk.drive.mkdir('/dir')
  for (const name of ['draft', 'gone', 'linked']) await desk.write(`/dir/${name}`, randomBytes(100))
  await desk.drive.link('/dir/linked', '/dir/second name')
  await desk.drive.symlink('dir/gone', '/shortcut')
  await laptop.hears(desk)
  for (const path of ['/dir/draft', '/shortcut', '/dir/second name']) await laptop.drive.pin(path)

  // The laptop receives all of the following changes at once.
  await laptop.disconnect()
  const content = randomBytes(100_000)
  await desk.drive.rename('/dir/draft', '/final')
  for (const path of ['/final', '/dir/second name']) {
    await desk.write('/new', content)
    await desk.drive.rename('/new', path)
  }
  await desk.drive.rm('/dir/gone')
  await laptop.connect(desk)
  await laptop.hears(desk)
  t.is(await pinOf(laptop, '/final'), 'itself', 'moved, and then saved by rename')
  t.is(await pinOf(laptop, '/dir/second name'), 'itself', 'of hard links, the name that was pinned')
  t.is(await pinOf(laptop, '/dir/linked'), 'no')
  t.is(await pinCount(laptop), 2)

  await laptop.restart()
  await laptop.drive.unpin('/dir/draft')
  t.is(await codeOf(() => laptop.drive.unpin('/dir/draft')), 'ENOENT')
  for (const name of ['draft', 'gone']) await laptop.write(`/dir/${name}`, content)
  t.alike([await pinOf(laptop, '/dir/draft'), await pinOf(laptop, '/dir/gone')], ['no', 'itself'])
  await laptop.drive.pin('/')
  t.is(await pinOf(laptop, '/dir/draft'), 'below')
  await laptop.drive.unpin('/')
  await laptop.restart(() => {
    t.absent(readFileSync(join(laptop.dir, 'index.db')).includes('second name'), 'pinned paths are encrypted')
  })
})

test('pins that were stored by inode become pins on names, and a new index takes them over', async (t) => {
  const desk = await LinkedDrive.create(t)
  const laptop = await desk.join(t, CACHE)
  await desk.drive.mkdir('/dir')
  await desk.write('/file', randomBytes(100))
  await laptop.hears(desk)
  const insert = laptop.drive.db.sql.prepare('INSERT INTO pin VALUES (?)')
  for (const path of ['/dir', '/file']) insert.run((await laptop.drive.stat(path)).ino)
  insert.run(123_456_789)
  laptop.drive.journal.touched()
  await laptop.restart()
  t.is(await pinCount(laptop), 2)
  await SAVES['by rename'](laptop, '', randomBytes(100), async () => {})
  t.alike([await pinOf(laptop, '/dir'), await pinOf(laptop, '/file')], ['itself', 'itself'])

  // The desk's index stands in for a downloaded one: it numbers the devices' logs differently.
  carryPins(laptop.drive.db, desk.drive.db)
  desk.drive.journal.touched()
  await desk.drive.rename('/dir', '/moved')
  await desk.restart()
  t.alike([await pinOf(desk, '/moved'), await pinOf(desk, '/file')], ['itself', 'itself'])
})

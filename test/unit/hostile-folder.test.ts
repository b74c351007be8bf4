/** The folder of a back end, backup or mailbox is somebody else's disk. Nothing on it leads dfs to other files. */
import test, { type Assert } from 'brittle'
import * as fs from 'node:fs'
import { createServer } from 'node:net'
import { once } from 'node:events'
import { dirname, join } from 'node:path'
import { Target } from '../../lib/backup/target.js'
import { faultOf, type Backend, type StoredObject } from '../../lib/store/backends/backend.js'
import { confinedFolder, MARKER, type FolderCalls } from '../../lib/store/backends/confined-folder.js'
import { folderAccess } from '../../lib/store/backends/folder-process.js'
import { FolderBackend } from '../../lib/store/backends/folder.js'
import { backedUpDrive, writeRandom } from '../helpers/backups.js'
import { must } from '../helpers/run.js'
import { scratchDir } from '../helpers/scratch.js'

const { signal } = new AbortController()
const OBJECT = 'aa/packs/bb/01'
const UNFINISHED = `${OBJECT}.0123abcd.part`
const DATA = Buffer.from('data')

function write(path: string, text: string): void {
  fs.mkdirSync(dirname(path), { recursive: true })
  fs.writeFileSync(path, text)
}

function contentsOf(dir: string): string[] {
  return fs
    .readdirSync(dir, { recursive: true, encoding: 'utf8' })
    .sort()
    .map((name) =>
      fs.statSync(join(dir, name)).isFile() ? `${name} ${fs.readFileSync(join(dir, name), 'utf8')}` : name,
    )
}

/** A back end, and a folder of the user's that has the same names with other contents. */
function twoFolders(t: Assert): { root: string; own: string; backend: FolderBackend; isIntact: () => boolean } {
  const dir = scratchDir(t)
  const [root, own] = [join(dir, 'root'), join(dir, 'own')]
  for (const name of [MARKER, OBJECT, UNFINISHED]) {
    write(join(root, name), 'data')
    write(join(own, name), 'precious')
  }
  const before = contentsOf(own).join()
  return { root, own, backend: new FolderBackend(root), isIntact: () => contentsOf(own).join() === before }
}

function replaceByLink(root: string, own: string, name: string): void {
  fs.renameSync(join(root, name), join(root, 'moved'))
  fs.symlinkSync(join(own, name), join(root, name))
}

async function listed(backend: Backend, prefix = ''): Promise<StoredObject[]> {
  const found: StoredObject[] = []
  for await (const object of backend.list(prefix, signal)) found.push(object)
  return found
}

const fault = (work: Promise<unknown>): Promise<string> => work.then(() => 'none', faultOf)
const openFiles = (): number => fs.readdirSync('/proc/self/fd').length

/** Makes every call, and returns the sizes of the files that they have revealed. */
async function tryEverything(calls: FolderCalls): Promise<number[]> {
  const sizes: number[] = []
  const steps: (() => Promise<unknown>)[] = [
    () => calls.mark('text'),
    () => calls.open(OBJECT).then(({ handle, bytes }) => (sizes.push(bytes), calls.close(handle))),
    async () => {
      const handle = await calls.openListing('aa/packs/bb/', 'object')
      sizes.push(...(await calls.nextPage(handle).finally(() => calls.close(handle))).files.map(({ bytes }) => bytes))
    },
    ...[UNFINISHED, 'aa/packs/bb/02.0123abcd.part', 'aa/packs/cc/02.0123abcd.part'].map((name) => async () => {
      const { handle } = await calls.create(name)
      await calls.append(handle, DATA).finally(() => calls.close(handle))
    }),
    () => calls.finish(UNFINISHED),
    () => calls.remove(OBJECT),
  ]
  for (const step of steps) await step().catch(() => {})
  return sizes
}

const LINKED = [MARKER, 'aa', 'aa/packs', 'aa/packs/bb', OBJECT, UNFINISHED]

test('no link is followed at any level, with or without /proc', async (t) => {
  for (const system of [fs, { ...fs, existsSync: () => false }]) {
    t.alike(await tryEverything(confinedFolder(system, twoFolders(t).root, MARKER)), [4, 4], 'without links')
    for (const name of LINKED) {
      const { root, own, isIntact } = twoFolders(t)
      replaceByLink(root, own, name)
      t.absent((await tryEverything(confinedFolder(system, root, MARKER))).includes('precious'.length), name)
      t.ok(isIntact(), name)
    }
  }
})

test('no link is followed that appears between any two system calls, and no descriptor leaks', async (t) => {
  const before = openFiles()
  for (const name of ['aa', 'aa/packs/bb', OBJECT]) {
    const escapes: number[] = []
    for (let swapAt = 0, count = Infinity; swapAt < count; swapAt++) {
      const { root, own, isIntact } = twoFolders(t)
      count = 0
      const promises = new Proxy(fs.promises, {
        get(all, call) {
          if (count++ === swapAt) replaceByLink(root, own, name)
          return Reflect.get(all, call) as unknown
        },
      })
      const sizes = await tryEverything(confinedFolder({ ...fs, promises }, root, MARKER))
      if (sizes.includes('precious'.length) || !isIntact()) escapes.push(swapAt)
    }
    t.alike(escapes, [], name)
  }
  t.ok(openFiles() <= before)
})

test('the root may be a link; a link below it is named in the error', async (t) => {
  const { root, own } = twoFolders(t)
  fs.symlinkSync(root, `${root}-link`)
  const backend = new FolderBackend(`${root}-link`)
  await backend.begin(signal)
  await backend.putBytes('aa/02', DATA, signal)
  t.alike(await backend.read('aa/02', 0, 4, signal), DATA)
  await t.exception(backend.read('aa/03', 0, 4, signal), /root-link\/aa\/03/)
  replaceByLink(root, own, 'aa/packs')
  await t.exception(backend.putBytes(OBJECT, DATA, signal), /root-link\/aa\/packs must be a folder/)
  t.is(await fault(backend.read(OBJECT, 0, 4, signal)), 'refused', 'the data is not taken for lost')
  t.alike(await listed(backend), [{ name: 'aa/02', bytes: 4 }])
})

test('nothing is written through a hard link', async (t) => {
  const { root, own, backend, isIntact } = twoFolders(t)
  for (const name of [MARKER, OBJECT, UNFINISHED]) {
    fs.rmSync(join(root, name))
    fs.linkSync(join(own, name), join(root, name))
  }
  await backend.begin(signal)
  await backend.putBytes(OBJECT, DATA, signal)
  await tryEverything(confinedFolder(fs, root, MARKER))
  t.ok(isIntact())
})

test('a FIFO or a socket is neither an object nor a marker', async (t) => {
  const { root, backend } = twoFolders(t)
  await must('mkfifo', [join(root, 'aa/02')])
  const server = createServer().listen(join(root, 'aa/03'))
  t.teardown(() => void server.close())
  await once(server, 'listening')
  for (const name of ['aa/02', 'aa/03', 'aa/packs']) {
    t.is(await fault(backend.read(name, 0, 1, signal)), 'missing', name)
    t.is(await fault(confinedFolder({ ...fs, existsSync: () => false }, root, MARKER).open(name)), 'missing', name)
  }
  t.alike(await listed(backend), [{ name: OBJECT, bytes: 4 }])
  fs.renameSync(join(root, 'aa/02'), join(root, MARKER))
  await t.exception(backend.begin(signal), /is not a regular file/)
  t.is(await fault(backend.read(OBJECT, 0, 1, signal)), 'temporary')
})

test('only names of the form that dfs uses are listed, written or removed', async (t) => {
  const { root, backend, isIntact } = twoFolders(t)
  const foreign = ['notes', 'photos/01', 'aa/film.part', 'aa/01.mkv.part', 'aa/My Notes', 'aa/b/c/d/01.0123abcd.part']
  for (const name of foreign) write(join(root, name), 'mine')
  const wanted = contentsOf(root).filter((line) => !line.startsWith(UNFINISHED))
  for (const name of [...foreign, MARKER, `../own/${OBJECT}`, `aa/../../own/${OBJECT}`, '/aa/01', 'aa/01\n', '']) {
    const calls = [backend.remove(name, signal), backend.putBytes(name, DATA, signal), backend.read(name, 0, 1, signal)]
    t.alike(await Promise.all(calls.map(fault)), ['refused', 'refused', 'refused'], name)
  }
  await backend.removeUnfinished('', signal)
  t.alike(await listed(backend), [{ name: OBJECT, bytes: 4 }])
  t.alike(contentsOf(root), wanted)
  t.ok(isIntact())
})

test('a listing is complete over several pages, and has a limit', async (t) => {
  const { root, backend } = twoFolders(t)
  for (let i = 0; i < 100; i++) write(join(root, `bb/${i}`), '')
  t.is((await listed(backend, 'bb/')).length, 100)
  const { maxListedEntries } = folderAccess
  t.teardown(() => void (folderAccess.maxListedEntries = maxListedEntries), { force: true })
  folderAccess.maxListedEntries = 99
  await t.exception(listed(backend, 'bb/'), /more than 99 files/)
})

test('a huge sparse file is not loaded, and an endless mailbox is not listed', async (t) => {
  const { drive, target } = await backedUpDrive(t)
  await writeRandom(drive, '/file', 1000)
  await drive.runBackup('usb')
  const [path] = target.objects('packs')
  fs.truncateSync(path, 2 ** 36)
  const options = { address: target.address, credentials: {}, keys: drive.keys, scratchDir: scratchDir(t), signal }
  t.is(await Target.use(options, async (opened) => opened.read((await opened.list()).packs[0])), undefined)
  t.is((await drive.checkBackup('usb', { data: true })).problems.length, 1)
  const backend = new FolderBackend(target.dir)
  backend.list = async function* (prefix) {
    for (;;) yield { name: `${prefix}01`, bytes: 1 }
  }
  const mailbox = { tag: Buffer.alloc(0), backend }
  await t.exception(
    Target.use({ ...options, mailbox }, (opened) => opened.listObjects()),
    /more than \d+ objects/,
  )
})

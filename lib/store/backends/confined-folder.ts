/**
 * The only code that touches anything below the root of a back end, backup or mailbox in a folder. Somebody else may
 * control that disk, and change it at any moment. Invariants:
 * - Only the marker and names of dfs's own form are created, opened, listed, renamed or removed.
 * - No symbolic link below the root is followed. The root itself is the user's choice, and may be a link.
 * - Only regular files are opened, and only newly created ones are written, so a hard link leads nowhere.
 * - What root creates in a user's folder belongs to that user, who may have lent root their store for one mount.
 *
 * Node has no openat(2), so each step goes through /proc/self/fd/N of the open parent folder (proc(5)). Without /proc,
 * each step is checked with lstat(2), which misses a folder that is replaced by a link during a call.
 *
 * `confinedFolder` is passed to the helper process as text, so it must use only its arguments and globals.
 */
import type * as NodeFs from 'node:fs'
import type { Fault, StoredObject } from './backend.js'

export const MARKER = '.dfs-backend'

/** An object is first written as an unfinished file, named `OBJECT.XXXXXXXX.part` with eight hex digits. */
export type FileKind = 'object' | 'unfinished'

/** A part of the listing of one folder. Names are relative to the root. */
export interface ListingPage {
  files: StoredObject[]
  folders: string[]
  /** The number of entries that were read, including those that are not dfs's. */
  entries: number
  isLast: boolean
}

/**
 * Each call is a small step, so that an answer shows progress. Names are relative to the root, and those of folders are
 * empty or end in a slash. A `handle` is valid only in the process that returned it. A call that would break an invariant
 * rejects with an error that has a `fault`.
 */
export interface FolderCalls {
  /** Creates the root and its marker, unless they exist. */
  mark(text: string): Promise<void>
  isMarked(): Promise<boolean>
  /** Creates an unfinished file, and its missing folders. */
  create(name: string): Promise<{ handle: number; isInNewFolder: boolean }>
  append(handle: number, bytes: Buffer): Promise<void>
  sync(handle: number): Promise<void>
  /** Gives an unfinished file the name of its object. */
  finish(name: string): Promise<void>
  syncFolder(folder: string): Promise<void>
  /** Opens an object for reading. */
  open(name: string): Promise<{ handle: number; bytes: number }>
  /** Fills `out`, unless the file ends first. Returns the number of bytes read. */
  read(handle: number, offset: number, out: Buffer): Promise<number>
  /** Returns a handle for `nextPage`. */
  openListing(folder: string, kind: FileKind): Promise<number>
  nextPage(handle: number): Promise<ListingPage>
  close(handle: number): Promise<void>
  /** Removes an object or an unfinished file. Succeeds even if it does not exist. */
  remove(name: string): Promise<void>
  /** These two follow links, and so refuse absolute paths below the root. */
  stat(path: string): Promise<{ dev: number; isDirectory: boolean }>
  realpath(path: string): Promise<string>
}

/** A folder whose path has been checked. `via` leads to it and ends in a slash. */
interface OpenFolder {
  via: string
  isNew: boolean
  close: () => Promise<void>
}

interface Listing {
  next(): Promise<ListingPage>
  close(): Promise<void>
}

/** `root` is an absolute path without a trailing slash. */
export function confinedFolder(nodeFs: typeof NodeFs, root: string, marker: string): FolderCalls {
  const fs = nodeFs.promises
  const { O_RDONLY, O_DIRECTORY, O_NOFOLLOW, O_NONBLOCK, O_NOCTTY } = nodeFs.constants
  /** Linux: refers to a file without opening it, so no device driver runs and no FIFO blocks. */
  const O_PATH = 0o10000000
  const hasProc = process.platform === 'linux' && nodeFs.existsSync('/proc/self/fd')
  /** The first folder is named by a tag or a hash. The deepest names are those of packs: PREFIX/packs/XX/PACK. */
  const FOLDER = /^([\da-f]{1,32}\/([\da-z]{1,32}\/){0,2})?$/
  const FILE = { object: /^[\da-z]{1,80}$/, unfinished: /^[\da-z]{1,80}\.[\da-f]{8}\.part$/ }
  const PAGE_FILES = 32
  const PAGE_ENTRIES = 1024

  const handles = new Map<number, NodeFs.promises.FileHandle | Listing>()
  let nextHandle = 0
  const keep = (opened: NodeFs.promises.FileHandle | Listing): number => {
    handles.set(nextHandle, opened)
    return nextHandle++
  }
  const fileOf = (handle: number): NodeFs.promises.FileHandle => handles.get(handle) as NodeFs.promises.FileHandle

  const failure = (fault: Fault, message: string): Error => Object.assign(new Error(message), { fault })
  const foreign = (name: string): Error => failure('refused', `${JSON.stringify(name)} is not a name that dfs uses`)
  const unless =
    (...codes: string[]) =>
    (error: NodeJS.ErrnoException): undefined => {
      if (!codes.includes(error.code ?? '')) throw error
      return undefined
    }
  /** For `catch`: shows the user's path instead of the one in /proc. */
  const within =
    (folder: string) =>
    (error: Error): never => {
      error.message = error.message.replace(/'\/proc\/self\/fd\/\d+\/?/g, () => `'${root}/${folder}`)
      throw error
    }

  /** Gives something that root has just created to the owner of its folder. Some file systems have one fixed owner. */
  async function passOn(made: NodeFs.promises.FileHandle, folder: string): Promise<NodeFs.promises.FileHandle> {
    const owner = process.geteuid?.() === 0 ? await fs.stat(folder).catch(() => undefined) : undefined
    if (owner?.uid) await made.chown(owner.uid, owner.gid).catch(() => {})
    return made
  }

  async function passOnFolder(path: string, parent: string): Promise<void> {
    if (!hasProc || process.geteuid?.() !== 0) return
    const made = await fs.open(path, O_RDONLY | O_DIRECTORY | O_NOFOLLOW)
    try {
      // The owner may have put another folder in its place.
      if ((await fs.readdir(`/proc/self/fd/${made.fd}`)).length === 0) await passOn(made, parent)
    } finally {
      await made.close()
    }
  }

  /** Requests run side by side, and none may create something in a new folder before that has its owner. */
  let making: Promise<unknown> = Promise.resolve()
  function makeFolder(path: string, parent: string): Promise<void> {
    const made = making.then(() => fs.mkdir(path, 0o700).then(() => passOnFolder(path, parent), unless('EEXIST')))
    making = made.catch(() => {})
    return made
  }

  async function openFolder(folder: string, creates = false): Promise<OpenFolder> {
    if (!FOLDER.test(folder)) throw foreign(folder)
    const held: NodeFs.promises.FileHandle[] = []
    const close = async (): Promise<void> => void (await Promise.all(held.map((step) => step.close())))
    /** Returns a path that leads to the folder, or undefined if it is a link or a file. */
    const enter = async (path: string, isRoot = false): Promise<string | undefined> => {
      if (!hasProc) return (await (isRoot ? fs.stat(path) : fs.lstat(path))).isDirectory() ? `${path}/` : undefined
      const step = await fs.open(path, O_PATH | O_DIRECTORY | (isRoot ? 0 : O_NOFOLLOW)).catch(unless('ENOTDIR'))
      if (step) held.push(step)
      return step && `/proc/self/fd/${step.fd}/`
    }
    let via = await enter(root, true)
    if (!via) throw failure('temporary', `${root} is not a folder`)
    let [passed, isNew] = ['', false]
    try {
      for (const name of folder.split('/').slice(0, -1)) {
        const [parent, path]: string[] = [via, via + name]
        via = await enter(path).catch(async (error: NodeJS.ErrnoException) => {
          if (!creates || error.code !== 'ENOENT') throw error
          await makeFolder(path, parent)
          isNew = true
          return enter(path)
        })
        if (!via) throw failure('refused', `${root}/${passed}${name} must be a folder, not a symbolic link or a file`)
        if (creates) await making
        passed += `${name}/`
      }
      return { via, isNew, close }
    } catch (error) {
      await close()
      return within(passed)(error as Error)
    }
  }

  async function inFolder<T>(folder: string, work: (at: OpenFolder) => Promise<T>, creates = false): Promise<T> {
    const at = await openFolder(folder, creates)
    return work(at).catch(within(folder)).finally(at.close)
  }

  /** Calls `work` with a path of the file, in which only the last component can be a link. */
  async function atFile<T>(
    name: string,
    kinds: FileKind[],
    work: (path: string, at: OpenFolder) => Promise<T>,
    creates = false,
  ): Promise<T> {
    const folder = name.slice(0, name.lastIndexOf('/') + 1)
    const file = name.slice(folder.length)
    if (folder === '' || !kinds.some((kind) => FILE[kind].test(file))) throw foreign(name)
    return inFolder(folder, (at) => work(at.via + file, at), creates)
  }

  /** Undefined if it is not a regular file. */
  async function openRegular(path: string): Promise<NodeFs.promises.FileHandle | undefined> {
    if (!hasProc)
      return (await fs.lstat(path)).isFile() ? fs.open(path, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_NOCTTY) : undefined
    const held = await fs.open(path, O_PATH | O_NOFOLLOW)
    try {
      return (await held.stat()).isFile() ? await fs.open(`/proc/self/fd/${held.fd}`, O_RDONLY) : undefined
    } finally {
      await held.close()
    }
  }

  async function readPage(dir: NodeFs.Dir, via: string, folder: string, kind: FileKind): Promise<ListingPage> {
    const page: ListingPage = { files: [], folders: [], entries: 0, isLast: false }
    const names: string[] = []
    while (names.length < PAGE_FILES && page.entries < PAGE_ENTRIES) {
      const entry = await dir.read()
      page.isLast = !entry
      if (!entry) break
      page.entries++
      const below = `${folder}${entry.name}/`
      if (entry.isDirectory() && FOLDER.test(below)) page.folders.push(below)
      else if (entry.isFile() && folder !== '' && FILE[kind].test(entry.name)) names.push(entry.name)
    }
    const found = await Promise.all(names.map((name) => fs.lstat(via + name).catch(() => undefined)))
    for (const [i, stats] of found.entries())
      if (stats?.isFile()) page.files.push({ name: folder + names[i], bytes: stats.size })
    return page
  }

  const isMarked = async (): Promise<boolean> =>
    (await fs.lstat(`${root}/${marker}`).catch(unless('ENOENT', 'ENOTDIR')))?.isFile() ?? false
  const notBelow = (path: string): string => {
    if (path.startsWith(`${root}/`)) throw foreign(path)
    return path
  }

  return {
    async mark(text) {
      if ((await fs.mkdir(root, { recursive: true, mode: 0o700 })) === root) await passOnFolder(root, `${root}/..`)
      // O_EXCL follows no link.
      const file = await fs.open(`${root}/${marker}`, 'wx').catch(unless('EEXIST'))
      if (file) await (await passOn(file, root)).writeFile(text).finally(() => file.close())
      if (!(await isMarked())) throw failure('refused', `${root}/${marker} is not a regular file; delete it`)
    },
    isMarked,
    create: (name) =>
      atFile(
        name,
        ['unfinished'],
        async (path, { isNew, via }) => {
          const file = await passOn(await fs.open(path, 'wx', 0o600), via)
          return { handle: keep(file), isInNewFolder: isNew }
        },
        true,
      ),
    async append(handle, bytes) {
      for (let done = 0; done < bytes.length;) done += (await fileOf(handle).write(bytes, done)).bytesWritten
    },
    sync: (handle) => fileOf(handle).sync(),
    finish: (name) => atFile(name, ['unfinished'], (path) => fs.rename(path, path.replace(/\.\w+\.part$/, ''))),
    syncFolder: (folder) =>
      inFolder(folder, async ({ via }) => {
        const dir = await fs.open(via, O_RDONLY | O_DIRECTORY)
        // Some network file systems refuse to sync a directory, and offer no alternative.
        await dir
          .sync()
          .catch(unless('EINVAL', 'ENOTSUP'))
          .finally(() => dir.close())
      }),
    open: (name) =>
      atFile(name, ['object'], async (path) => {
        const file = await openRegular(path)
        try {
          // A network file system refreshes the size when the file is opened.
          const stats = await file?.stat()
          if (!file || !stats?.isFile()) throw failure('missing', `${root}/${name} is not a regular file`)
          return { handle: keep(file), bytes: stats.size }
        } catch (error) {
          await file?.close()
          throw error
        }
      }),
    async read(handle, offset, out) {
      const { length } = out
      for (let done = 0; done < length;) {
        const { bytesRead } = await fileOf(handle).read(out, done, length - done, offset + done)
        if (bytesRead === 0) return done
        done += bytesRead
      }
      return length
    },
    async openListing(folder, kind) {
      const at = await openFolder(folder)
      const dir = await fs.opendir(at.via, { bufferSize: PAGE_ENTRIES }).catch(async (error: Error) => {
        await at.close()
        return within(folder)(error)
      })
      return keep({
        next: () => readPage(dir, at.via, folder, kind).catch(within(folder)),
        close: () => dir.close().finally(at.close),
      })
    },
    nextPage: (handle) => (handles.get(handle) as Listing).next(),
    close(handle) {
      const opened = handles.get(handle)!
      handles.delete(handle)
      return opened.close()
    },
    remove: (name) => atFile(name, ['object', 'unfinished'], (path) => fs.unlink(path)).catch(unless('ENOENT')),
    async stat(path) {
      const stats = await fs.stat(notBelow(path))
      return { dev: stats.dev, isDirectory: stats.isDirectory() }
    },
    realpath: async (path) => fs.realpath(notBelow(path)),
  }
}

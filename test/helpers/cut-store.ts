/** Simulates a power cut by combining a store's current redo file with an older copy of its index. */
import type { Assert } from 'brittle'
import { copyFileSync, cpSync, existsSync, mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { Drive } from '../../lib/drive.js'
import { S_IFREG, type Inode } from '../../lib/tree/inode.js'
import { scratchDir } from './scratch.js'

export const OWNER = { uid: 0, gid: 0 }

/** A test store, with functions to save its index and to simulate a power cut. */
export async function drive(t: Assert): Promise<{
  store: string
  open(path?: string): Promise<Drive>
  /** Saves the index as it is on disk now. `of` selects another store. */
  keep(of?: string): void
  /** Copies the store as a power cut would leave it, without the intent ring and the index changes since `keep`. Returns the path. */
  cut(name: string, of?: string): Promise<string>
}> {
  const dir = scratchDir(t)
  const store = join(dir, 'store')
  const opened: Drive[] = []
  t.teardown(
    async () => {
      for (const d of opened) await d.close()
    },
    { order: 1, force: true },
  )
  const open = async (path = store) => {
    const d = existsSync(join(path, 'keys')) ? await Drive.open(path) : await Drive.create(path)
    opened.push(d)
    return d
  }
  const kept = join(dir, 'kept')
  mkdirSync(kept)
  return {
    store,
    open,
    keep: (of = store) => {
      for (const f of ['index.db', 'index.db-wal']) copyFileSync(join(of, f), join(kept, f))
    },
    cut: async (name: string, of = store) => {
      const path = join(dir, name)
      cpSync(of, path, { recursive: true, filter: (f) => !/index\.db|lock|intents/.test(f) })
      for (const f of ['index.db', 'index.db-wal']) copyFileSync(join(kept, f), join(path, f))
      return path
    },
  }
}

export function make(d: Drive, name: string): Inode {
  const made = d.posix.make(d.rootIno, Buffer.from(name), S_IFREG | 0o644, 0, OWNER)
  if (made instanceof Promise || typeof made === 'string') throw new Error(typeof made === 'string' ? made : 'it waits')
  return made
}

export async function contentOf(d: Drive, path: string): Promise<Buffer> {
  const handle = await d.open(path)
  try {
    return await handle.read(0, (await handle.stat()).size)
  } finally {
    await handle.close()
  }
}

/** Writes at the end of the file and fsyncs. */
export async function append(d: Drive, inode: Inode, data: Buffer): Promise<void> {
  await d.files.write(inode, inode.size, data)
  await d.posix.fsync(inode)
}

/** Finds the files that root has left in a user's store, and that lock this user out. */
import type { Stats } from 'node:fs'
import { lstat, readdir, stat } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { plural } from '../../lib/status/wording.js'
import { failed, type Outcome } from './check.js'

/** Undefined if there are none. */
export async function checkOwnership(store: string): Promise<Outcome | undefined> {
  const [own, parent] = await Promise.all([store, dirname(store)].map((path) => stat(path).catch(() => undefined)))
  if (!own?.isDirectory()) return undefined
  if (own.uid === 0) {
    const uid = process.geteuid?.()
    if (uid === 0 || parent === undefined || parent.uid !== uid) return undefined
    return failed(
      'The store belongs to root, probably because it was created with sudo.',
      `To make it yours, stop its daemon and run \`${repair('STORE', parent)}\`, where STORE is its folder.`,
    )
  }
  const count = await countRootsFiles(store)
  if (count === 0) return undefined
  return failed(
    `Root owns ${plural(count, 'file')} in the store, so its owner may be unable to open it.`,
    `In the store, run \`${repair('.', own)}\`.`,
  )
}

/** Unlike `chown -R`, this skips hard links, which may be names of files outside the store. */
function repair(folder: string, { uid, gid }: Stats): string {
  return `sudo find ${folder} -user 0 '(' -type d -o -type f -links 1 ')' -exec chown -h ${uid}:${gid} {} +`
}

/** Counts what `repair` changes. The sockets of root's daemon are meant to be root's. */
async function countRootsFiles(dir: string): Promise<number> {
  const names = await readdir(dir).catch(() => [])
  const counts = await Promise.all(
    names.map(async (name) => {
      const stats = await lstat(join(dir, name)).catch(() => undefined)
      if (stats?.isDirectory()) return Number(stats.uid === 0) + (await countRootsFiles(join(dir, name)))
      return Number(stats?.uid === 0 && stats.isFile() && stats.nlink === 1)
    }),
  )
  return counts.reduce((sum, count) => sum + count, 0)
}

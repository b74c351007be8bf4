/** Finds the newest files of a large folder from the end of the history, without reading all of its entries. */
import type { Tree } from '../tree/tree.js'
import { readChanges, type FeedHost, type Floor } from './change-feed.js'

/** Yields the entries of the folder whose creation is in the history and not before `floor`, roughly newest first. */
export async function* newestBirths(
  host: FeedHost & { tree: Tree },
  dir: number,
  floor: Floor,
): AsyncGenerator<{ ino: number; key: Buffer; name: Buffer }> {
  const names = host.db.sql.prepare('SELECT key, name FROM dentry WHERE ino = ? AND +parent = ?').raw(true)
  for await (const { ino, tMs, boundMs } of readChanges(host, { bornIn: dir }, floor)) {
    if (boundMs < floor()) return
    if (tMs < floor()) continue
    for (const [key, sealed] of names.all(ino, dir) as [Buffer, Buffer][])
      yield { ino, key, name: host.tree.listedName(key, sealed) }
  }
}

/**
 * Finds the files that programs can write to. They are matched by inode, because a program may know a file under any
 * path: through a hard link, a bind mount, or the mounts of a container. Source: proc(5).
 */
import { constants, lstatSync, readFileSync, statSync } from 'node:fs'
import { posix } from 'node:path'
import { deviceNumber } from '../util/mount-table.js'
import { linksIn, orElse, processFolders } from '../util/processes.js'
import type { Pair, Skip } from './pairs.js'

/** A shared, writable mapping in /proc/PID/maps. It outlives its descriptor. */
const MAPPED = /^\S+ .w.s \S+ (\w+):(\w+) (\d+) +(\/.*)$/gm

export const COPY_IN_USE: Skip = { reason: 'in-use', text: 'a program has the destination open for writing' }

interface Writer {
  /** As the program sees it, in Latin-1. */
  path: string
  /** Called only if the inode number matches, because stat(2) hangs on an unreachable network file system. */
  device(): number | undefined
}

/** The state at the time of its construction. */
export class OpenFiles {
  readonly #byInode = new Map<number, Writer[]>()

  constructor() {
    for (const process of processFolders({ isAny: true })) {
      for (const { link, target } of linksIn(`${process}/fd`)) {
        // The mode of the link shows how the file was opened.
        if (!target.startsWith('/') || !(orElse(0, () => lstatSync(link).mode) & constants.S_IWUSR)) continue
        this.#add(inodeOf(link), { path: target, device: () => orElse(undefined, () => statSync(link).dev) })
      }
      for (const [, major, minor, ino, path] of textOf(`${process}/maps`).matchAll(MAPPED))
        this.#add(Number(ino), { path, device: () => deviceNumber(parseInt(major, 16), parseInt(minor, 16)) })
    }
  }

  isWritable({ source, stats }: Pick<Pair, 'source' | 'stats'>): boolean {
    const writers = stats.type === 'file' ? this.#byInode.get(stats.ino) : undefined
    if (!writers) return false
    // Btrfs and overlayfs report several device numbers for one file, so the same name counts as well.
    const name = posix.basename(Buffer.from(source).toString('latin1'))
    return writers.some((writer) => posix.basename(writer.path) === name || writer.device() === stats.dev)
  }

  #add(ino: number, writer: Writer): void {
    if (!this.#byInode.has(ino)) this.#byInode.set(ino, [])
    this.#byInode.get(ino)!.push(writer)
  }
}

/** Gives up the pairs whose local destination is open for writing, and the rest of their units. */
export function skipOpenCopies(pairs: readonly Pair[]): void {
  let open: OpenFiles | undefined
  for (const pair of pairs) {
    if (pair.skip || !pair.there || !(open ??= new OpenFiles()).isWritable({ source: pair.to, stats: pair.there }))
      continue
    for (const member of pair.unit?.members ?? [pair]) member.skip ??= COPY_IN_USE
  }
}

/** fdinfo has the number since Linux 5.14. */
function inodeOf(link: string): number {
  const listed = /^ino:\s*(\d+)$/m.exec(textOf(link.replace('/fd/', '/fdinfo/')))
  return listed ? Number(listed[1]) : orElse(-1, () => statSync(link).ino)
}

function textOf(path: string): string {
  return orElse('', () => readFileSync(path, 'latin1'))
}

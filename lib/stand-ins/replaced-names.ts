/**
 * Finds the files that have taken over another file's path. A file counts only if its op says that it has replaced one
 * (`ChangeSet.predecessors`), or if a directory above it was replaced. Ops record nothing about directories, so these
 * are paired by their path. The two steps may arrive up to a minute apart.
 */
import type { ChangeSet } from '../tree/changes.js'
import type { Inode } from '../tree/inode.js'
import { SystemFolder } from '../tree/system-folder.js'
import { folderUnit } from '../tree/tree-units.js'
import type { Tree } from '../tree/tree.js'
import { RecentMap } from '../util/recent-map.js'

const REMEMBER_MS = 60_000
/** Vacated names and replaced directories that are remembered. */
const MAX_REMEMBERED = 16_384
/** The most entries of replaced directories to compare for one batch of changes, since this blocks the event loop. */
const MAX_COMPARED = 16_384

interface Remembered {
  ino: number
  untilMs: number
}

/** A file has taken over the name `key` in `parent` from the file `before`. */
interface Takeover {
  parent: number
  key: Buffer
  before: number
}

export class ReplacedNames {
  readonly #tree: Tree
  readonly #systemFolder: SystemFolder
  /** The inode that each vacated name last referred to, keyed by `placeOf`. */
  readonly #vacated = new RecentMap<string, Remembered>(MAX_REMEMBERED)
  /** For each directory, the directory that previously had its path. */
  readonly #formerDirs = new RecentMap<number, Remembered>(MAX_REMEMBERED)
  readonly #takeovers = new RecentMap<number, Takeover>(MAX_REMEMBERED)
  /** All remembered entries have expired by this time. */
  #untilMs = 0

  constructor(tree: Tree) {
    this.#tree = tree
    this.#systemFolder = new SystemFolder(tree)
  }

  /** Returns, for each file that `changes` has put at another file's path, the inode number of that other file. */
  find(changes: ChangeSet, nowMs: number): Map<number, number> {
    const { rows } = this.#tree
    const candidates: [now: number, before: number][] = []
    const offer = (now: number, takeover: Takeover): void => {
      candidates.push([now, takeover.before])
      if (takeover.before !== 0) this.#takeovers.set(now, takeover)
    }
    const mayReplace = (ino: number): boolean => changes.predecessors.has(ino) || rows.get(ino)?.isDir === true
    const successors = new Map([...changes.predecessors].map(([ino, before]) => [before, ino]))
    const created: [parent: number, key: Buffer][] = []
    for (const [parent, names] of changes.dentries) {
      for (const [text, old] of names) {
        const key = Buffer.from(text, 'latin1')
        const now = old ? rows.dentry(parent, key) : 0
        if (!old) created.push([parent, key])
        else if (now !== old.ino) {
          this.#remember(this.#vacated, placeOf(parent, key), old.ino, nowMs)
          if (now !== 0 && mayReplace(now)) offer(now, { parent, key, before: old.ino })
          const successor = now === 0 ? this.#successorOf(old.ino, successors) : 0
          if (successor !== 0) candidates.push([successor, old.ino])
        }
      }
    }
    for (const [parent, key] of nowMs < this.#untilMs ? created : []) {
      const vacated = recall(this.#vacated, placeOf(parent, key), nowMs)
      const formerDir = recall(this.#formerDirs, parent, nowMs)
      const now = vacated !== 0 || formerDir !== 0 ? rows.named(parent, key) : undefined
      if (!now) continue
      if (vacated !== 0 && mayReplace(now.ino)) offer(now.ino, { parent, key, before: vacated })
      else if (vacated === 0)
        offer(now.ino, { parent, key, before: this.#childOf(formerDir, this.#tree.openName(key, now.name), nowMs) })
    }
    return this.#filesOf(candidates, nowMs)
  }

  /** Whether a file still has the last name that it has taken over. */
  isInPlace(ino: number): boolean {
    const takeover = this.#takeovers.get(ino)
    return takeover !== undefined && this.#tree.rows.dentry(takeover.parent, takeover.key) === ino
  }

  /** Whether a file has only passed through a name that another had left before it, as with a temporary name. */
  hasPassedThrough(ino: number): boolean {
    const takeover = this.#takeovers.get(ino)
    return takeover !== undefined && !this.isInPlace(ino) && Boolean(this.#tree.get(takeover.before)?.nlink)
  }

  /** Forgets the files and directories of earlier changes. */
  forget(): void {
    this.#untilMs = 0
    this.#vacated.clear()
    this.#formerDirs.clear()
  }

  /** The file that has replaced this one, wherever it is now, or 0. A batch shows only where it has ended up. */
  #successorOf(ino: number, successors: ReadonlyMap<number, number>): number {
    for (let at = ino, steps = 0; at !== 0 && steps < MAX_COMPARED; at = successors.get(at) ?? 0, steps++)
      if (this.#tree.get(at)?.nlink !== 0) return at === ino ? 0 : at
    return 0
  }

  /** Descends into the directories among `candidates`, and returns the pairs of files. */
  #filesOf(candidates: [now: number, before: number][], nowMs: number): Map<number, number> {
    const tree = this.#tree
    const files = new Map<number, number>()
    let compared = 0
    // The loop appends to `candidates` while it iterates.
    for (const [nowIno, beforeIno] of candidates) {
      const now = tree.get(nowIno)
      const before = beforeIno === 0 ? undefined : tree.get(beforeIno)
      // A snapshot is not a new version of an earlier one that had the same name.
      if (!now || !before || now === before || this.#systemFolder.contains(now)) continue
      if (now.isFile && before.isFile) files.set(now.ino, before.ino)
      // The files of one version of a git directory or whole folder cannot stand in for those of another.
      if (!now.isDir || !before.isDir || folderUnit(tree, now).top || folderUnit(tree, before).top) continue
      this.#remember(this.#formerDirs, now.ino, before.ino, nowMs)
      tree.list(now, 0, (name, ino) => {
        if (++compared > MAX_COMPARED) return false
        candidates.push([ino, this.#childOf(before.ino, name, nowMs)])
        return true
      })
    }
    return files
  }

  /** The inode that `name` in `dir` refers to, or referred to recently; 0 if there is none. */
  #childOf(dir: number, name: Buffer, nowMs: number): number {
    const key = this.#tree.keyOf(dir, name)
    return key ? this.#tree.rows.dentry(dir, key) || recall(this.#vacated, placeOf(dir, key), nowMs) : 0
  }

  #remember<K>(map: RecentMap<K, Remembered>, key: K, ino: number, nowMs: number): void {
    this.#untilMs = nowMs + REMEMBER_MS
    map.set(key, { ino, untilMs: this.#untilMs })
  }
}

/** The inodes that have lost a name through `changes`, and have another. */
export function* renamedIn(changes: ChangeSet, tree: Tree): Generator<Inode> {
  for (const [parent, names] of changes.dentries) {
    for (const [key, old] of names) {
      if (!old || tree.rows.dentry(parent, Buffer.from(key, 'latin1')) === old.ino) continue
      const inode = tree.get(old.ino)
      if (inode && inode.nlink > 0) yield inode
    }
  }
}

function recall<K>(map: RecentMap<K, Remembered>, key: K, nowMs: number): number {
  const found = map.get(key)
  return found && found.untilMs > nowMs ? found.ino : 0
}

function placeOf(parent: number, key: Buffer): string {
  return `${parent}/${key.toString('latin1')}`
}

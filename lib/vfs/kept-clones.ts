/**
 * Lists clones without a name whose content the drive may still lack, and gives that content back in the background.
 * A resync carries the lists over (lib/join/carry-clones.ts).
 *
 * Invariant: a listed clone is not reaped until the drive has its content.
 */
import type { Clock, Timers } from '../clock.js'
import type { DriveKeys } from '../keys/derive.js'
import type { Replica } from '../replica/replica.js'
import { EntrySealer } from '../seal/entry.js'
import type { Database } from '../store/index/database.js'
import { ROOT_INO, type Inode } from '../tree/inode.js'
import type { Tree } from '../tree/tree.js'
import { contentOf, originalOf } from '../tree/writer/original.js'
import { Alarm } from '../util/alarm.js'
import type { Lifetime } from '../util/lifetime.js'
import { NameFinder } from './name-finder.js'
import { posixWriter } from './posix-writer.js'
import type { Posix } from './posix.js'

const RETRY_MS = 500

/** The keys of `meta` that hold such a list, as sealed JSON. */
export const CLONE_LISTS = ['unsent_writes', 'doubtful_lines', 'kept_files'] as const
export type CloneList = (typeof CLONE_LISTS)[number]

export interface KeptClone {
  clone: number
  /** The file to which the content belongs, or 0 if it is gone. */
  ino: number
  /** The version of that file which the clone may replace. */
  version?: number | undefined
  /** The offset in that file before which the clone's lines cannot be. */
  from?: number | undefined
  /** The file's last place. The name is in latin1. */
  dir: number
  name: string
}

export interface KeptClonesHost {
  readonly db: Database
  readonly keys: DriveKeys
  readonly life: Lifetime
  readonly clock: Clock
  readonly timers: Timers
  readonly replica: Replica
  readonly posix: Posix
}

/** Resolves with whether the drive has the clone's content now. Otherwise, or if it rejects, it is tried again. */
export type GiveBack = (kept: KeptClone, clone: Inode) => Promise<boolean>

export function clonesIn(db: Database, keys: DriveKeys, list: CloneList): KeptClone[] {
  const sealed = db.getMeta(list)
  return sealed ? (JSON.parse(new EntrySealer(keys).openOps(sealed, aadOf(list)).toString()) as KeptClone[]) : []
}

/** Writes within the open transaction. */
export function saveClones({ db, journal }: Replica, keys: DriveKeys, list: CloneList, all: KeptClone[]): void {
  if (all.length === 0) db.sql.prepare('DELETE FROM meta WHERE key = ?').run(list)
  else db.setMeta(list, new EntrySealer(keys).sealOps(Buffer.from(JSON.stringify(all)), aadOf(list)))
  journal.touched()
}

function aadOf(list: CloneList): Buffer {
  return Buffer.from(`dfs ${list}`)
}

/** The file must have a name. */
export function placeOf(tree: Tree, file: Inode): Pick<KeptClone, 'ino' | 'dir' | 'name'> {
  const { dir, name } = new NameFinder(tree).entryOf(file)!
  return { ino: file.ino, dir, name: name.toString('latin1') }
}

export class KeptClones {
  readonly #host: KeptClonesHost
  readonly #list: CloneList
  readonly #giveBack: GiveBack
  readonly #retry: Alarm
  #all: KeptClone[]
  #isWorking = false

  constructor(host: KeptClonesHost, list: CloneList, giveBack: GiveBack) {
    const { db, keys, life, posix, replica, timers } = host
    this.#host = host
    this.#list = list
    this.#giveBack = giveBack
    this.#retry = life.own('intake', new Alarm(timers))
    this.#all = clonesIn(db, keys, list)
    posix.holders.add((ino) => this.#all.some(({ clone }) => clone === ino))
    replica.reapplied.on(() => {
      this.#all = clonesIn(db, keys, list)
      this.start()
    })
  }

  start(): void {
    if (this.#all.length === 0 || this.#isWorking) return
    this.#retry.after(RETRY_MS, () => void this.#giveAllBack())
  }

  add(kept: KeptClone): void {
    this.#save([...this.#all, kept])
  }

  /** The file to which a clone belongs, if it still has a name. */
  fileOf({ ino }: KeptClone): Inode | undefined {
    const file = this.#host.replica.tree.get(ino)
    return file?.nlink ? file : undefined
  }

  /** Makes a conflict copy of the clone beside its file, or in that file's last place. Returns its path. */
  async copy(kept: KeptClone, clone: Inode): Promise<string | undefined> {
    const { replica, posix, clock } = this.#host
    const { tree } = replica
    const writer = posixWriter({ tree, posix, clock }, 'recovery')
    const file = this.fileOf(kept)
    const { dir, name } = file ? placeOf(tree, file) : kept
    const isDirThere = (tree.get(dir)?.nlink ?? 0) > 0
    const wanted = { parent: isDirThere ? dir : ROOT_INO, name: Buffer.from(name, 'latin1') }
    const to = writer.conflictPlace(wanted, replica.deviceName, clone.mtime)
    const content = contentOf(tree, clone)
    // The file may have been made private since, and a folder that is gone may have been its only protection.
    const original = { ...originalOf(tree, file ?? clone, []), mtime: content.mtime, linkKey: undefined }
    if (typeof (await writer.copy(original, to, content, { isPrivate: !isDirThere })) === 'string') return undefined
    return `${tree.dirPath(tree.get(to.parent)!).replace(/\/$/, '')}/${to.name.toString()}`
  }

  async #giveAllBack(): Promise<void> {
    const { replica, posix, life } = this.#host
    const isOver = (): boolean => life.isClosing || replica.journal.stopped !== null
    this.#isWorking = true
    for (const kept of this.#all) {
      // A refusal, a full disk or an absent device may pass.
      const isBack = await this.#giveBack(kept, replica.tree.get(kept.clone)!).catch(() => false)
      if (replica.journal.stopped) return
      if (isBack) this.#save(this.#all.filter(({ clone }) => clone !== kept.clone))
      if (isBack) posix.forget(kept.clone)
      if (isOver()) return
    }
    this.#isWorking = false
    this.start()
  }

  #save(all: KeptClone[]): void {
    saveClones(this.#host.replica, this.#host.keys, this.#list, (this.#all = all))
  }
}

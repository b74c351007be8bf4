/**
 * A provisional version keeps a whole folder as it is for a program that uses it and has changed nothing, while another
 * device changes the folder itself (docs/internals/units.md, "Whole folders"). When the program has ended, the version is
 * deleted if it is still unchanged, and otherwise becomes an ordinary one.
 */
import { createHash } from 'node:crypto'
import { isDfsError } from '../errors.js'
import type { Tasks } from '../faults/tasks.js'
import { tidyingOf, type MergeFollower } from '../replica/after-merge.js'
import { logOf } from '../replica/concurrency.js'
import { splitSuffix } from '../tree/companions.js'
import { conflictName, isConflictName, plainName } from '../tree/conflict-name.js'
import type { Inode } from '../tree/inode.js'
import { MinorFiles } from '../tree/minor-files.js'
import { isSharedMemory } from '../tree/tree-units.js'
import type { Tree } from '../tree/tree.js'
import { entriesOf } from '../tree/walk.js'
import { folderId, versionNoteOf, versionNoteOp } from '../tree/whole-folders.js'
import type { Place } from '../tree/writer/tree-writer.js'
import { Alarm } from '../util/alarm.js'
import type { FolderList } from '../vfs/folder-list.js'
import { must, type FolderCopy } from './folder-copy.js'
import { openFilesIn, type FolderViewsHost } from './folder-views.js'
import type { SaveVersionHost } from './save-version-host.js'
import { placeOf } from './version-edits.js'

const TASK = 'whole-folders'
/** A version has to be out of use in two looks in a row, because the kernel may still lead a path into it after the first. */
const LOOK_MS = 1000

export interface ProvisionalVersionsHost extends SaveVersionHost, Pick<FolderViewsHost, 'order'> {
  readonly tasks: Tasks
  readonly versions: FolderList
}

/** Names a finished copy, and lets the programs that use the `original` go on in it. Call it in `VersionEdits.apply`. */
export function placeProvisional(
  host: SaveVersionHost,
  original: Inode,
  copy: FolderCopy,
  temporary: Place,
  rival: Buffer,
): void {
  const { tree, clock, replica, edits, folderViews } = host
  const { parent, name } = placeOf(tree, original)
  const isTaken = (one: Buffer): boolean => tree.lookup(tree.get(parent)!, one) !== 0
  const place = { parent, name: conflictName(plainName(name), replica.deviceName, clock.now().sec, isTaken) }
  const provisional = { of: folderId(tree, original), digest: digestOf(tree, copy.ino) }
  must(edits.writer.submit(versionNoteOp(copy.ino, clock, { rival: rival.toString('hex'), provisional })))
  must(edits.writer.move(copy.ino, temporary, place, []))
  host.fileViews?.handOver(copy.pairs())
  folderViews.showInstead(original, tree.get(copy.ino)!)
}

export class ProvisionalVersions implements MergeFollower {
  readonly #host: ProvisionalVersionsHost
  readonly #alarm: Alarm
  /** The versions that were out of use at the last look. */
  #idle = new Set<number>()
  #running: Promise<void> | undefined
  #isClosed = false

  constructor(host: ProvisionalVersionsHost) {
    this.#host = host
    this.#alarm = new Alarm(host.timers)
  }

  start(): void {
    this.received()
  }

  /** A version is made only for an entry that is about to be applied. */
  received(): void {
    const { tasks } = this.#host
    if (this.#running || this.#alarm.isSet || !tasks.run(TASK, () => this.#all().length)) return
    this.#alarm.after(LOOK_MS, () => {
      this.#running = tasks
        .track(TASK, () => this.#look())
        .catch(() => {})
        .then(() => {
          this.#running = undefined
          this.received()
        })
    })
  }

  async close(): Promise<void> {
    this.#isClosed = true
    this.#alarm.close()
    this.#host.edits.close()
    if (!this.#host.replica.localLog.isHeld) await this.#running
  }

  /** Those of this device. */
  #all(): Inode[] {
    const { tree, replica, versions, device } = this.#host
    if (this.#isClosed || tidyingOf(this.#host) === 'never') return []
    return versions.folders.filter(
      (one) =>
        versionNoteOf(tree, one)?.provisional?.digest && replica.log.deviceOf(logOf(one.ino)).equals(device.publicKey),
    )
  }

  async #look(): Promise<void> {
    const { folderViews } = this.#host
    const wasIdle = this.#idle
    const idle = this.#all().filter(
      (one) => !folderViews.listedFor(one.ino) && openFilesIn(this.#host, one).length === 0,
    )
    this.#idle = new Set(idle.map(({ ino }) => ino))
    const ended = idle.filter(({ ino }) => wasIdle.has(ino))
    try {
      await Promise.all(ended.map((version) => this.#end(version)))
    } catch (error) {
      if (!isDfsError(error)) throw error
    }
  }

  async #end(version: Inode): Promise<void> {
    const { tree, clock, edits, unfinished } = this.#host
    const note = versionNoteOf(tree, version)!
    const { of, digest } = note.provisional!
    const place = placeOf(tree, version)
    const { parent, name } = place
    const isListed = isConflictName(name) && !note.isChosen
    if (isListed && digest === digestOf(tree, version.ino)) {
      const temporary = { parent, name: unfinished.begin(parent) }
      try {
        edits.apply(() => must(edits.writer.move(version.ino, place, temporary, [])))
      } finally {
        await edits.remove(temporary, 'folder-version')
        if (!edits.isClosed) unfinished.ended(temporary.name)
      }
      return
    }
    edits.apply(() => {
      must(edits.writer.submit(versionNoteOp(version.ino, clock, { ...note, provisional: { of } })))
      // The other device has deleted the folder, and work wins against that.
      if (isListed && tree.lookup(tree.get(parent)!, plainName(name)) === 0)
        must(edits.writer.move(version.ino, place, { parent, name: plainName(name) }, []))
    })
  }
}

/** Changes with anything in a folder, apart from the files that come and go when a program only opens and closes it. */
function digestOf(tree: Tree, folder: number): string {
  const [hash, minor, dirs] = [createHash('sha256'), new MinorFiles(tree), [folder]]
  for (const dir of dirs) {
    for (const { name, ino } of entriesOf(tree, dir)) {
      const [inode, role, { suffix }] = [tree.get(ino)!, minor.roleAt(dir, name), splitSuffix(name)]
      const isIdleCompanion = suffix !== '' && inode.isFile && (inode.size === 0 || isSharedMemory(tree, inode))
      if (role === 'cache' || role === 'lock' || isIdleCompanion) continue
      if (inode.isDir) dirs.push(ino)
      const state = inode.isDir ? [] : [inode.version, inode.ctime, inode.ctimeNs]
      hash.update(JSON.stringify([dir, name.toString('latin1'), ino, inode.mode, ...state]))
    }
  }
  return hash.digest('hex')
}

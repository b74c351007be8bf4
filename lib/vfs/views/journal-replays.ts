/** Recognizes the writes with which SQLite replays a journal, and decides whether they may reach other devices. */
import type { ReadEngine } from '../../file/read.js'
import { Reading } from '../../file/reading.js'
import type { Arrived } from '../../order/engine.js'
import { isLiveJournal, JOURNALS, splitSuffix } from '../../tree/companions.js'
import type { Inode } from '../../tree/inode.js'
import type { FileView } from './file-view.js'
import type { ViewTree, Place, ViewTreeHost } from './view-tree.js'

export interface ReplaysHost extends ViewTreeHost {
  readonly reader: Pick<ReadEngine, 'start'>
}

const MAGIC_BYTES = 8

export class JournalReplays {
  readonly #host: ReplaysHost
  readonly #tree: ViewTree
  /** Whether a program on this other device may be using a database without this device knowing of its locks. */
  readonly #mayBeUsing: (device: Buffer) => boolean

  constructor(host: ReplaysHost, tree: ViewTree, mayBeUsing: (device: Buffer) => boolean) {
    this.#host = host
    this.#tree = tree
    this.#mayBeUsing = mayBeUsing
  }

  /** Call this on a write to the main file. Returns whether the write may go to the tree. */
  admit(view: FileView): boolean {
    const journals = view.isDatabase ? this.#foreignJournals(view) : []
    if (journals.some((journal) => this.#mayBeUsing(this.#tree.authorOf(journal)))) return false
    // A partial replay needs its journal, even if another device has continued or finished that meanwhile.
    for (const journal of [...journals, ...this.#startsCheckpoint(view)]) this.#tree.takeOver(journal)
    return true
  }

  /** This device's write-ahead log, if a write to the main file is the first since other devices may have got that log. */
  #startsCheckpoint(view: FileView): Inode[] {
    const { tree, applier } = this.#host.replica
    const log = view.isDatabase ? view.members().get('-wal') : undefined
    if (!log || !this.#tree.isOwn(log) || applier.order.to.openOp(log.version)) return []
    const isFirst = (tree.rows.pairs.of(log.version).at(0)?.op ?? log.version) !== view.main!.version
    return isFirst && isReplayable(log, this.#host) ? [log] : []
  }

  /** Whether a write to the main file replays a journal of another device. */
  isReplay(view: FileView): boolean {
    return view.isDatabase && this.#foreignJournals(view).length > 0
  }

  /** The journals of other devices that a write to the main file replays. */
  #foreignJournals(view: FileView): Inode[] {
    const members = view.members()
    return JOURNALS.flatMap((suffix) => members.get(suffix) ?? []).filter(
      (journal) => !this.#tree.isOwn(journal) && isReplayable(journal, this.#host),
    )
  }

  /**
   * Whether a write to the main file only rolls back another device's journal, or copies pages from a write-ahead log.
   */
  replaysClone(view: FileView): boolean {
    // The replay may have begun in the tree, which must not be left with a partial replay.
    if (view.isDiverged && view.clones.get('')?.of?.isOwn) return false
    return (
      view.isDatabase &&
      JOURNALS.some((suffix) => {
        const { inode, of } = view.clones.get(suffix) ?? {}
        return inode && of && (suffix === '-wal' || !of.isOwn) && isReplayable(inode, this.#host)
      })
    )
  }

  /** The databases whose journals this device wrote in entries that it had lost and is now recovering. */
  ownJournalsIn(slice: readonly Arrived[]): Place[] {
    const {
      device,
      replica: { log },
    } = this.#host
    return slice
      .filter(({ inc }) => log.deviceOf(inc).equals(device.publicKey))
      .flatMap(({ ops }) => ops)
      .flatMap((op) => {
        if (op.type !== 'create' && op.type !== 'rename') return []
        const { stem, suffix } = splitSuffix(op.type === 'create' ? op.name : op.newName)
        return suffix === '' ? [] : { dir: op.type === 'create' ? op.parent : op.newParent, name: stem }
      })
  }
}

/** Whether SQLite would apply this journal, and no program here has written to it since its last flush. */
export function isReplayable(journal: Inode, { files, reader }: ReplaysHost): boolean {
  if (journal.size < MAGIC_BYTES || files.find(journal.ino)?.isDirty) return false
  try {
    const read = reader.start(journal, 0, MAGIC_BYTES)
    if (!(read instanceof Reading)) return isLiveJournal(Buffer.concat(read))
    read.done.catch(() => {
      /* the result is not needed */
    })
    read.cancel()
  } catch {
    /* SQLite cannot have read it either */
  }
  return false
}

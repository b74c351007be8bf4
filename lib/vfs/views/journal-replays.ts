/** Recognizes the writes with which SQLite replays a journal, and decides whether they may reach other devices. */
import type { Arrived } from '../../order/engine.js'
import { JOURNALS, splitSuffix } from '../../tree/companions.js'
import type { Inode } from '../../tree/inode.js'
import type { FileView } from './file-view.js'
import { isReplayable, type PairingHost } from './journal-pairing.js'
import type { ViewTree, Place, ViewTreeHost } from './view-tree.js'

export class JournalReplays {
  readonly #host: ViewTreeHost & PairingHost
  readonly #tree: ViewTree
  /** Whether a program on this other device may be using a database without this device knowing of its locks. */
  readonly #mayBeUsing: (device: Buffer) => boolean

  constructor(host: ViewTreeHost & PairingHost, tree: ViewTree, mayBeUsing: (device: Buffer) => boolean) {
    this.#host = host
    this.#tree = tree
    this.#mayBeUsing = mayBeUsing
  }

  /** Call this on a write to the main file. Returns whether the write may go to the tree. */
  admit(view: FileView): boolean {
    const journals = view.isDatabase ? this.#foreignJournals(view) : []
    if (journals.some((journal) => this.#mayBeUsing(this.#tree.authorOf(journal)))) return false
    // A partial replay needs its journal, even if the journal's writer has finished with it meanwhile.
    for (const journal of journals) this.#tree.takeOver(journal)
    return true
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

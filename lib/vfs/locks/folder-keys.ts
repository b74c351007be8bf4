/**
 * Changes to different files of a whole folder conflict too, so devices have to take turns in all of it. Towards other
 * devices, a lock on any of its files therefore stands for one name in the folder. It is exclusive even if its program only
 * reads: readers create write-ahead logs, and two of them that go on to write different files would wait for each other.
 */
import type { Replica } from '../../replica/replica.js'
import type { Inode } from '../../tree/inode.js'
import { MARKED_FOLDER } from '../../tree/whole-folder-kinds.js'
import { folderWithId, versionNoteOf, WholeFolders } from '../../tree/whole-folders.js'

const NAME = Buffer.from(MARKED_FOLDER.entries[0])

export class FolderKeys {
  readonly #replica: Pick<Replica, 'tree' | 'log'>
  /** Finding the folder takes many lookups, and SQLite locks a file several times in each transaction. */
  readonly #known = new WeakMap<object, { parent: number; name: string | undefined }>()

  constructor(replica: Pick<Replica, 'tree' | 'log'>) {
    this.#replica = replica
  }

  /** The `FileKey.name` of the whole folder around a file, if there is one. It is remembered as long as `view` exists. */
  nameFor(view: object, file: Inode): string | undefined {
    const known = this.#known.get(view)
    if (known?.parent === file.parent) return known.name
    const { tree, log } = this.#replica
    const folder = new WholeFolders(tree).around(file.ino)
    const provisional = folder && versionNoteOf(tree, folder)?.provisional
    // A provisional version stands in for its folder, so its programs go on taking turns with those of other devices.
    const shared = (provisional?.digest ? folderWithId(tree, log, provisional.of) : undefined) ?? folder
    const name = shared && tree.keyOf(shared.ino, NAME)?.toString('latin1')
    this.#known.set(view, { parent: file.parent, name })
    return name
  }
}

/**
 * Remembers the few folders that have some property, so that the status need not search the tree. Its owner adds
 * folders as they change, and each index is searched once for those that were there before.
 */
import { turn } from '../clock.js'
import { knob } from '../knobs.js'
import type { Replica } from '../replica/replica.js'
import { S_IFDIR, S_IFMT, type Inode } from '../tree/inode.js'

const SCAN_ROWS = knob('folder-list.SCAN_ROWS', 4096)
const SCAN = `SELECT max(ino), json_group_array(ino) FILTER (WHERE mode & ${S_IFMT} = ${S_IFDIR})
  FROM (SELECT ino, mode FROM inode WHERE ino > ? ORDER BY ino LIMIT ?)`

export class FolderList {
  readonly #inos: Set<number>
  #isComplete: boolean
  #searching: Promise<void> | undefined

  constructor(
    private readonly replica: Pick<Replica, 'db' | 'tree' | 'journal' | 'isShared'>,
    private readonly key: 'folder_versions' | 'git_notable',
    private readonly isWanted: (folder: Inode) => boolean,
  ) {
    const [isComplete, inos] = JSON.parse(replica.db.getMeta(key) ?? '[false, []]') as [boolean, number[]]
    this.#isComplete = isComplete
    this.#inos = new Set(inos)
  }

  /** Before `complete`, only the folders that were added. */
  get folders(): Inode[] {
    const found = [...this.#inos].flatMap((ino) => this.replica.tree.get(ino) ?? [])
    return [...new Set(found)].filter(({ nlink }) => nlink > 0)
  }

  /** It may be false although all its folders have been deleted. */
  get isEmpty(): boolean {
    return this.#inos.size === 0
  }

  async complete(): Promise<void> {
    if (this.#isComplete || !this.replica.isShared) return
    await (this.#searching ??= this.#search().finally(() => (this.#searching = undefined)))
  }

  add({ ino }: Inode): void {
    if (this.#inos.has(ino)) return
    this.#inos.add(ino)
    this.#save()
  }

  /** Also forgets the folders that no longer exist. Do not call it while a merge is undoing changes. */
  remove(folders: readonly Inode[] = []): void {
    const { size } = this.#inos
    for (const ino of this.#inos) if (!this.replica.tree.get(ino)) this.#inos.delete(ino)
    for (const { ino } of folders) this.#inos.delete(ino)
    if (this.#inos.size < size) this.#save()
  }

  async #search(): Promise<void> {
    const { db, tree, journal } = this.replica
    for (let after = 0; !journal.stopped; await turn()) {
      if (tree.rows.dirtyCount > 0) tree.rows.flush()
      const [last, inos] = db.sql.prepare(SCAN).raw(true).get(after, SCAN_ROWS.value) as [number | null, string]
      this.#isComplete = last === null
      if (last === null) return this.#save()
      for (const folder of (JSON.parse(inos) as number[]).flatMap((ino) => tree.get(ino) ?? []))
        if (this.isWanted(folder)) this.#inos.add(folder.ino)
      after = last
    }
  }

  #save(): void {
    const { db, journal } = this.replica
    if (journal.stopped) return
    db.setMeta(this.key, JSON.stringify([this.#isComplete, [...this.#inos]]))
    journal.touched('derived')
  }
}

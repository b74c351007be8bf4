/** Decides which stand-ins and new versions a device with a cache keeps. */
import type { Inode } from '../tree/inode.js'
import type { ReplacedFiles } from '../cache/pins.js'
import { filesBelow } from '../tree/walk.js'
import type { TrackedFile } from './tracked-file.js'
import type { FormerContentHost, StandInTable } from './stand-in-table.js'

export class StandInRoom implements ReplacedFiles {
  readonly #p: FormerContentHost
  readonly #table: StandInTable

  constructor(
    host: FormerContentHost,
    table: StandInTable,
    readonly recheck: () => void,
  ) {
    this.#p = host
    this.#table = table
  }

  /** Arranges to fetch the new version if it is pinned, or fits into the cache with the others being fetched. */
  fetch(file: Inode, t: TrackedFile, toPin: Inode[]): void {
    const {
      cache,
      timers,
      replica: { tree },
    } = this.#p
    const standIn = t.fetch === 'unknown' ? tree.get(t.standIn) : undefined
    if (standIn) toPin.push(standIn)
    this.#table.reserve(t, 0)
    const bytes = cache.pins.of(file) === 'no' ? file.bytes : 0
    t.fetch = this.#table.reservedBytes + bytes <= cache.roomBytes ? 'yes' : 'no'
    if (t.fetch === 'no') return
    this.#table.reserve(t, bytes)
    t.movedMs = timers.nowMs()
    toPin.push(file)
  }

  kept(): Inode[] {
    if (this.#p.cache.keepsEverything) return []
    const fetched = [...this.#table.fileOf.values()].filter((ino) => this.#table.tracked.get(ino)?.fetch === 'yes')
    return [...this.#inodes(this.#table.fileOf.keys()), ...this.#inodes(fetched).filter((file) => file.nlink > 0)]
  }

  makeRoom(): void {
    for (const [ino, t] of [...this.#table.tracked]) if (t.fetch === 'no') this.#giveUp(ino)
  }

  async evicting(inode: Inode): Promise<void> {
    const {
      cache,
      replica: { tree },
    } = this.#p
    if (this.#table.tracked.size === 0) return
    for await (const file of filesBelow(tree, inode)) {
      if (this.#table.tracked.has(file.ino) && cache.pins.of(file) === 'no') this.#giveUp(file.ino)
    }
  }

  /** Drops a stand-in. Like any eviction, this needs another device to read the file from. */
  #giveUp(ino: number): void {
    if (!this.#table.shown.has(ino) && (this.#p.connection.network?.peers().length ?? 0) > 0) this.#table.end(ino)
  }

  #inodes(inos: Iterable<number>): Inode[] {
    return [...inos].flatMap((ino) => this.#p.replica.tree.get(ino) ?? [])
  }

  fileOf(inode: Inode): Inode {
    return this.#p.replica.tree.get(this.#table.fileOf.get(inode.ino) ?? inode.ino) ?? inode
  }
}

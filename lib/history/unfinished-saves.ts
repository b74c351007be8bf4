/**
 * Knows which files a program has emptied and not yet written again. A save in place takes many writes, and any of them may
 * fail. Until the last one has succeeded, the history has the only whole version of the file, which must not give way.
 */
import type { Clock } from '../clock.js'
import type { Files, SaveEvent } from '../file/files.js'
import type { Replica } from '../replica/replica.js'
import type { Database } from '../store/index/database.js'

/** A program that keeps the file open for longer than this is writing a log or a database. */
const SAVING_MS = 600_000
/** The time that the user has to notice a failed save. */
const FAILED_MS = 7 * 86_400_000
/** A version is restored by a time at which it was current, so the history must reach this far back from the save. */
const REACH_MS = 86_400_000
/** More failed saves than this are the work of a script, and the oldest are forgotten. */
const MAX_FAILED = 1000

interface Save {
  /** The previous version is in this row of the history, or in a later one. */
  fromRow: number
  startMs: number
  untilMs: number
  /** `retrying`: the save has failed, and the program has emptied the file again. */
  state: 'saving' | 'failed' | 'retrying'
}

export interface UnfinishedSavesHost {
  readonly db: Database
  readonly clock: Pick<Clock, 'nowMs'>
  readonly replica: Pick<Replica, 'history' | 'journal'>
  readonly files: Pick<Files, 'saving'>
}

export class UnfinishedSaves {
  readonly #host: UnfinishedSavesHost
  /** By inode number. */
  readonly #saves: Map<number, Save>
  #tooLarge = new Set<number>()

  constructor(host: UnfinishedSavesHost) {
    this.#host = host
    this.#saves = new Map(JSON.parse(host.db.getMeta('history_failed_saves') ?? '[]') as [number, Save][])
    host.files.saving.on((ino, event) => this.#note(ino, event))
  }

  get isEmpty(): boolean {
    return this.#saves.size === 0
  }

  /** Whether this row, a previous version of the file, must stay. */
  isSpared(ino: number, row: number): boolean {
    return row >= (this.#saves.get(ino)?.fromRow ?? Infinity) && !this.#tooLarge.has(ino)
  }

  /** Rows that were recorded after this time must stay, although they may lose their contents. */
  get keptSinceMs(): number {
    let earliestMs = Infinity
    for (const [ino, { startMs }] of this.#saves)
      if (!this.#tooLarge.has(ino)) earliestMs = Math.min(earliestMs, startMs)
    return earliestMs - REACH_MS
  }

  /** Forgets the saves that have had their time. */
  expire(): void {
    const nowMs = this.#host.clock.nowMs()
    for (const [ino, { untilMs }] of this.#saves) if (nowMs > untilMs) this.#saves.delete(ino)
  }

  /** Spares the versions of as many files as fit into `limitBytes`, and returns their chunks. */
  choose(limitBytes: number): Set<number> {
    const { db, replica } = this.#host
    replica.history.flush()
    const extentsOf = db.sql
      .prepare('SELECT chunk, len FROM history h JOIN history_extent USING (n) WHERE h.ino = ? AND n >= ?')
      .raw(true)
    const chunks = new Set<number>()
    this.#tooLarge = new Set()
    let leftBytes = limitBytes
    for (const [ino, { fromRow }] of this.#saves) {
      const extents = extentsOf.all(ino, fromRow) as [chunk: number, bytes: number][]
      const bytes = extents.reduce((sum, extent) => sum + extent[1], 0)
      if (bytes > leftBytes) {
        this.#tooLarge.add(ino)
        continue
      }
      leftBytes -= bytes
      for (const [chunk] of extents) chunks.add(chunk)
    }
    return chunks
  }

  #note(ino: number, event: SaveEvent): void {
    const { clock, replica } = this.#host
    const save = this.#saves.get(ino)
    if (event === 'emptied') {
      if (save && save.state !== 'saving') save.state = 'retrying'
      else if (replica.history.isAuto) {
        const startMs = clock.nowMs()
        this.#saves.set(ino, { fromRow: replica.history.end, startMs, untilMs: startMs + SAVING_MS, state: 'saving' })
        this.#tooLarge.delete(ino)
      }
      return
    }
    if (!save || save.state === 'failed') return
    const wasStored = save.state === 'retrying'
    if (event === 'refused') Object.assign(save, { state: 'failed', untilMs: clock.nowMs() + FAILED_MS })
    else this.#saves.delete(ino)
    if (event === 'refused' || wasStored) this.#storeFailed()
  }

  #storeFailed(): void {
    const { db, replica } = this.#host
    if (replica.journal.stopped) return
    const failed = [...this.#saves].filter(([, { state }]) => state !== 'saving').slice(-MAX_FAILED)
    db.setMeta('history_failed_saves', JSON.stringify(failed.map(([ino, save]) => [ino, { ...save, state: 'failed' }])))
    replica.journal.touched('derived')
  }
}

/**
 * What stays here because a person wants it to (pinned-names.ts): files, and what is below
 * directories; and because a program has it open (open-unlinked.ts). Which chunks these are is looked for anew after changes to the tree
 * (cache/chunk-use.ts keeps the result); those that are elsewhere are named as missing.
 *
 * A chunk that is evicted between two scans is fetched again.
 */
import { turn, type Timers } from '../clock.js'
import { fail } from '../errors.js'
import { knob } from '../knobs.js'
import { OpenUnlinked } from './open-unlinked.js'
import type { Entry, PinnedNames } from './pinned-names.js'
import type { Journal } from '../log/journal.js'
import { ELSEWHERE } from '../store/chunk-table.js'
import { PINNED, type ChunkUse } from './chunk-use.js'
import type { Inode } from '../tree/inode.js'
import type { Tree } from '../tree/tree.js'
import { extentsOf, filesBelow } from '../tree/walk.js'

/** It is looked for at once, but at most a twentieth of the time. */
const SCAN_SHARE = 20
const SCAN_AFTER_MS = 500
/** Rows in one go of the loop. */
const SLICE_ROWS = knob('pins.SLICE_ROWS', 1024)
/** Missing chunks of one scan that are passed on to be sorted by size. The rest is fetched in its turn. */
const MAX_FOUND = knob('pins.MAX_FOUND', 32_768)

/** A pinned chunk that is elsewhere, and the size of a file that has it. */
export interface MissingChunk { num: number; fileBytes: number }

/** Files that another device has changed, and whose former version is kept here (stand-ins/former-content.ts). */
export interface ReplacedFiles {
  /** The former versions and the new ones that are being fetched, if a cache has to treat them as pinned. */
  kept(): Inode[]
  /** The file that `inode` stands in for, or `inode` itself. */
  fileOf(inode: Inode): Inode
  /** New versions may be available now: stops showing their former versions without delay. */
  recheck(): void
  /** The cache is full: gives up former versions that only take up room. */
  makeRoom(): void
  /** The user evicts this file or directory: gives up the former versions in it. */
  evicting(inode: Inode): Promise<void>
}

export interface PinsParts {
  names: PinnedNames
  tree: Tree
  journal: Journal
  chunkUse: ChunkUse
  timers: Timers
  /** There may be pinned chunks to be fetched. */
  moreMissing(): void
  /** Called before `moreMissing`, with the chunks in the order in which they became known. */
  foundMissing(missing: readonly MissingChunk[]): void
  /** As OpenUnlinked has them. */
  unlinked(): Iterable<Inode>
  mayEvict(): boolean
}

export class Pins {
  readonly #p: PinsParts
  readonly open: OpenUnlinked
  replaced: ReplacedFiles | null = null
  /** Chunks are pinned for open or replaced files, or were when the last session ended. */
  #hasOpen: boolean
  #scanning: Promise<void> | null = null
  #isStale = true
  #scanAtMs = 0
  #seenOp = 0
  /** The tree has changed since the pinned names were last looked up. */
  #areNamesStale = true
  #cursor = { used: 0, num: 0 }
  #nothingMissing = false
  /** In the round under way. */
  #isAnyMissing = false
  #isAtEnd = false
  #isClosed = false

  constructor(parts: PinsParts) {
    this.#p = parts
    this.#hasOpen = parts.chunkUse.pinnedFrom({ used: PINNED - 1, num: 0 }, 1).length > 0
    this.open = new OpenUnlinked({
      ...parts,
      named: (lacking) => {
        this.#hasOpen = true
        parts.chunkUse.changed.emit()
        if (lacking > 0) this.#more()
      },
      fewer: () => this.changed(),
    })
  }

  /** Files and directories that are pinned themselves. */
  get count(): number { return this.#inodes().size }

  /** The pinned paths, including those where nothing exists now. */
  paths(): string[] {
    this.#p.names.refresh()
    return this.#p.names.paths
  }

  /** Pins the path of `inode`, or its name `entry`. What is created below a pinned directory stays here too. */
  async pin(inode: Inode, entry?: Entry): Promise<void> {
    if (!inode.isDir && !inode.isFile) throw fail('EINVAL', 'only files and folders can be pinned')
    this.#p.names.refresh()
    this.#p.names.add(this.#fileOf(inode), entry)
    await this.#pinsChanged()
  }

  /** Removes the pins on a file or directory, or the pin on a path that leads nowhere. False: there was none. */
  async unpin(target: Inode | Buffer[]): Promise<boolean> {
    this.#p.names.refresh()
    const was = this.#p.names.remove(Array.isArray(target) ? target : this.#fileOf(target))
    if (was) await this.#pinsChanged()
    return was
  }

  #fileOf(inode: Inode): Inode { return this.replaced?.fileOf(inode) ?? inode }

  /** The inodes that the pinned names stand for now. */
  #inodes(): ReadonlySet<number> {
    this.#noteOwnOps()
    if (this.#areNamesStale && !this.#p.journal.stopped) this.#p.names.refresh()
    this.#areNamesStale = false
    return this.#p.names.inodes
  }

  /** Ops of this device may have replaced a pinned file, or moved something into a pinned directory. */
  #noteOwnOps(): void {
    const { journal, names } = this.#p
    if (journal.nextOpCounter !== this.#seenOp && !names.isEmpty) this.changed()
    this.#seenOp = journal.nextOpCounter
  }

  async #pinsChanged(): Promise<void> {
    this.#p.journal.touched()
    this.#isStale = true
    // A scan that is under way may have passed the names already.
    await this.#scanning
    await this.#scan()
    await this.#p.journal.durable()
  }

  /** 'below': through a directory above it. */
  of(seen: Inode): 'no' | 'itself' | 'below' {
    const { tree } = this.#p
    const pins = this.#inodes()
    if (pins.size === 0) return 'no'
    const inode = this.#fileOf(seen)
    if (pins.has(inode.ino)) return 'itself'
    for (let at = tree.get(inode.parent), depth = 0; at && depth < 4096; depth++) {
      if (pins.has(at.ino)) return 'below'
      if (at.parent === at.ino) break
      at = tree.get(at.parent)
    }
    return 'no'
  }

  /** Others changed the tree: pins may reach further. */
  changed(): void {
    this.#isStale = this.#areNamesStale = true
  }

  /** A device has connected. The next scan names the missing small chunks again. */
  peerUp(): void {
    this.changed()
    this.replaced?.recheck()
  }

  hasChunk(num: number): boolean { return this.#p.chunkUse.isPinned(num) }

  /** Pins and fetches files that `replaced` keeps, without waiting for the next scan. */
  async keep(files: readonly Inode[]): Promise<void> {
    const missing: MissingChunk[] = []
    this.#hasOpen = true
    for (const file of files) if (!this.#isClosed) await this.#pinFile(file, missing)
    if (this.#isClosed || this.#p.journal.stopped) return
    this.#p.chunkUse.changed.emit()
    this.#more(missing)
  }

  async #pinFile(file: Inode, missing: MissingChunk[]): Promise<void> {
    for await (const e of extentsOf(this.#p.tree, file)) {
      if (this.#isClosed || this.#p.journal.stopped) return
      this.#p.chunkUse.pinned(e.chunk)
      if (e.seg === ELSEWHERE) this.#pinSources(e.chunk)
      if (e.seg === ELSEWHERE && missing.length < MAX_FOUND.value) missing.push({ num: e.chunk, fileBytes: file.size })
    }
  }

  /** Until a repacked chunk has been built here, the file is read from the old ones. */
  #pinSources(num: number): void {
    const { repacks, chunks } = this.#p.tree.rows
    const repack = repacks.of(num)
    for (const { chunk } of repack ? repacks.sourcesOf(repack) : []) if (chunks.placeOf(chunk)?.seg !== ELSEWHERE) this.#p.chunkUse.pinned(chunk)
  }

  /** Pinned chunks that are elsewhere; [] at the end, or after a while: `moreMissing` says when there is more. */
  missing(limit: number): { id: Buffer; len: number }[] {
    if (this.#nothingMissing) return []
    if (this.#isAtEnd) {
      this.#isAtEnd = false
      return []
    }
    const { chunkUse, timers, moreMissing } = this.#p
    const out: { id: Buffer; len: number }[] = []
    for (let slices = 0; slices < 4 && out.length < limit; slices++) {
      const rows = chunkUse.pinnedFrom(this.#cursor, SLICE_ROWS.value)
      for (const r of rows) {
        this.#cursor = r
        if (r.isElsewhere && r.refs > 0) out.push(r)
        if (out.length < limit) continue
        this.#isAnyMissing = true
        return out
      }
      if (rows.length < SLICE_ROWS.value) {
        // A whole round without any: there is nothing more to do until something changes.
        this.#nothingMissing = !this.#isAnyMissing && out.length === 0
        this.#isAnyMissing = false
        this.#isAtEnd = out.length > 0
        this.#cursor = { used: 0, num: 0 }
        return out
      }
    }
    this.#isAnyMissing ||= out.length > 0
    if (out.length === 0) timers.soon(moreMissing)
    return out
  }

  /** Every few seconds. */
  tick(): void {
    const { timers } = this.#p
    this.#noteOwnOps()
    this.open.tick()
    if (this.#isStale && timers.nowMs() >= this.#scanAtMs && !this.#scanning && this.#mayHaveAny) {
      this.#scan().catch((e: Error) => { if (!this.#isClosed) process.emitWarning(`cannot scan pinned files: ${e.message}`) })
    }
  }

  /** Which chunks are pinned is known as the tree is now. */
  async settle(): Promise<void> {
    const isOpen = this.open.inodes.length > 0
    if (!isOpen && !this.#mayHaveAny) return
    this.#noteOwnOps()
    if (this.#isStale || isOpen) await this.#scan()
  }

  get #mayHaveAny(): boolean {
    return !this.#p.names.isEmpty || this.#hasOpen || (this.replaced?.kept().length ?? 0) > 0
  }

  #scan(): Promise<void> {
    return (this.#scanning ??= this.#scanPins().finally(() => { this.#scanning = null }))
  }

  async #scanPins(): Promise<void> {
    const { tree, journal, chunkUse, timers, mayEvict } = this.#p
    const startMs = timers.nowMs()
    const missing: MissingChunk[] = []
    do {
      const pinned = [...this.#inodes()]
      this.#isStale = false
      missing.length = 0
      chunkUse.beginScan()
      for (const ino of pinned) {
        const inode = tree.get(ino)
        // Removed for good, or not yet: it may come back.
        if (!inode) continue
        for await (const file of filesBelow(tree, inode)) {
          if (this.#isClosed) return
          await this.#pinFile(file, missing)
        }
      }
      for (const file of this.replaced?.kept() ?? []) await this.#pinFile(file, missing)
      if (this.#isClosed) return
      const open = this.open.inodes
      for (const inode of open) {
        for await (const e of extentsOf(tree, inode)) {
          if (this.#isClosed) return
          if (e.seg === ELSEWHERE || mayEvict()) chunkUse.pinned(e.chunk)
        }
      }
      if (this.#isClosed || journal.stopped) return
      this.#hasOpen = open.length > 0 || (this.replaced?.kept().length ?? 0) > 0
      while (chunkUse.endScan()) {
        await turn()
        if (this.#isClosed || journal.stopped) return
      }
    } while (this.#isStale && timers.nowMs() - startMs < SCAN_AFTER_MS)
    this.#scanAtMs = timers.nowMs() + Math.max(SCAN_AFTER_MS, (timers.nowMs() - startMs) * SCAN_SHARE)
    this.#more(missing)
  }

  #more(missing: MissingChunk[] = []): void {
    if (missing.length > 0) this.#p.foundMissing(missing.sort((a, b) => a.num - b.num))
    this.#nothingMissing = this.#isAnyMissing = this.#isAtEnd = false
    this.#cursor = { used: 0, num: 0 }
    this.#p.moreMissing()
  }

  /** What is under way ends. */
  async close(): Promise<void> {
    this.#isClosed = true
    await Promise.all([this.#scanning, this.open.close()])
  }
}

/**
 * `dfs log`: what happened to a file, or to the names in a directory, within the
 * retention. Told from the steps that are kept (tree/past.ts), the last first, until
 * there are as many events as are wanted. Other work on the loop has its turn
 * all the while: a directory may have a million steps.
 */
import type { Place, VersionEvent, VersionLog } from '../api.js'
import { slicer, type Timers } from '../clock.js'
import { knob } from '../knobs.js'
import { pathOf } from '../vfs/conflicts.js'
import { fail } from '../errors.js'
import { encodeZ32 } from '../keys/zbase32.js'
import type { Log } from '../log/log.js'
import type { Database } from '../store/index/database.js'
import { split, text, typeOf } from '../vfs/path-api.js'
import type { History } from '../tree/history.js'
import { INO_HIGH, ROOT_INO, type Inode } from '../tree/inode.js'
import { momentsOf } from '../tree/moments.js'
import type { Past } from '../tree/past.js'
import type { ContentStep, NameStep } from '../tree/steps.js'
import { SystemFolder } from '../tree/system-folder.js'
import type { Tree } from '../tree/tree.js'
import { readChanges, type Change, type FeedHost } from './change-feed.js'
import { DocumentTrail, type Stay } from './document-trail.js'
import { Folders } from './folders.js'
import { markSaves, type FileEvent as Event, type PlacedSave } from './mark-saves.js'
import { newestBirths } from './newest-births.js'
import { newestSteps } from './newest-steps.js'
import { stepsBefore, type StepsBefore } from './steps-before.js'
import { earlierVersions, markVersions } from './mark-versions.js'

export interface VersionParts extends FeedHost {
  db: Database
  tree: Tree
  log: Log
  device: { publicKey: Buffer }
  history: History
  past: Past
  timers: Pick<Timers, 'nowMs'>
  /** On a drive with a chain: where an op stands. */
  placeOf?: ((op: number) => Place | null) | undefined
}

/** The loop is had for so long. */
const SLICE_MS = 10

const DEFAULT_LIMIT = 1000
const PAGE_ROWS = knob('versions.PAGE_ROWS', 256)
/** Beyond this many entries, it is faster to search the history for a folder's births. */
const LISTED_ENTRIES = knob('versions.LISTED_ENTRIES', 1000)

/** A place for a name: there, or there once. */
interface Spot { dir: number; key: Buffer; path: Buffer }

/** The last first. ENOENT if nothing is known of such a path. `past` has taken in what is not final. */
export function listVersions(parts: VersionParts, path: Buffer, limit = DEFAULT_LIMIT): Promise<VersionLog> {
  return new Versions(parts, limit).list(path)
}

/** Like `listVersions`, but for a folder it lists everything that happened below it, including writes. */
export function listVersionsBelow(parts: VersionParts, path: Buffer, limit = DEFAULT_LIMIT): Promise<VersionLog> {
  return new Versions(parts, limit).listBelow(path)
}

class Versions {
  readonly #p: VersionParts
  readonly #limit: number
  readonly #back: StepsBefore
  readonly #trail: DocumentTrail
  /** The inodes whose creation and writes have been listed. */
  readonly #known = new Set<number>()
  #events: Event[] = []
  /** The saves that have followed their documents, by the inode of the new version. */
  readonly #followed = new Map<number, PlacedSave>()
  readonly #breathe: () => Promise<void> | undefined
  /** Events are told once: one op may be come upon from both of its names. */
  readonly #told = new Set<string>()
  /** The order in which the events were found. */
  readonly #found = new WeakMap<Event, number>()
  /** Sizes of a file after each time that it was written, the last first. */
  readonly #sizes = new Map<number, { tMs: number; size: number | null }[]>()
  /** The folder of the snapshots, which is never listed. */
  readonly #system: number
  /** Set while a whole subtree is listed. */
  #folders: Folders | undefined
  /** Something has happened inside the folder that is listed. */
  #isFolderSeen = false
  #floorMs = -Infinity

  constructor(parts: VersionParts, limit: number) {
    this.#p = parts
    this.#limit = limit
    this.#system = new SystemFolder(parts.tree).ino
    this.#breathe = slicer(SLICE_MS, parts.timers)
    this.#back = stepsBefore(parts, this.#breathe)
    this.#trail = new DocumentTrail(parts, this.#back)
  }

  async list(path: Buffer): Promise<VersionLog> {
    const { tree, history } = this.#p
    const found = await this.#find(ROOT_INO, split(path))
    if (!found) throw fail('ENOENT', `${text(path)}: no such file or folder, and no history for this path${history.fromMs === Infinity ? '; history is off, turn it on with dfs config set retention auto' : ''}`)
    const { ino: dir, spot } = found
    if (spot) await this.#placeEvents(spot)
    if (tree.get(dir)?.isDir) await this.#directoryEvents(dir, spot?.path ?? EMPTY)
    const log = this.#log()
    const earlier = log.events.length < this.#limit ? earlierVersions(this.#p, this.#known, this.#events, spot ? tree.rows.dentry(spot.dir, spot.key) : 0) : []
    return earlier.length > 0 ? { ...log, earlier } : log
  }

  async listBelow(path: Buffer): Promise<VersionLog> {
    const folders = this.#folders = new Folders(this.#p.tree, path)
    if (folders.target?.isDir === false) return this.list(path)
    /** What each name stood for after the step that comes next. */
    const later = new Map<string, number>()
    for await (const change of readChanges(this.#p, 'all', () => this.#floor())) {
      if (change.boundMs <= this.#floor()) break
      if (change.what !== 'name' && change.tMs < this.#floorMs) continue
      await (change.what === 'name' ? this.#nameBelow(folders, change, later) : this.#fileBelow(folders, change))
    }
    // A path that was a file, or that was renamed away, has only the history of its own name.
    return folders.target || this.#isFolderSeen ? this.#log() : this.list(path)
  }

  /** The path of a name, if that is the folder that is listed or lies below it. */
  async #pathBelow(folders: Folders, dir: number, nameOf: () => Promise<Buffer> | Buffer): Promise<Buffer | undefined> {
    const folder = folders.get(dir)
    if (!folder || !(folders.isInScope(folder) || folders.isParentOfScope(folder))) return undefined
    const name = await nameOf()
    if (folders.isInScope(folder)) this.#isFolderSeen = true
    else if (!name.equals(folders.names.at(-1)!)) return undefined
    return folders.pathOf(folder, name)
  }

  async #nameBelow(folders: Folders, s: NameStep, later: Map<string, number>): Promise<void> {
    const folder = folders.get(s.ino)
    if (folder && folders.isParentOfScope(folder) && !this.#p.tree.pastKeyOf(s.ino, folders.names.at(-1)!).equals(s.key)) return
    const id = `${s.ino} ${s.key.toString('latin1')}`
    const path = await this.#pathBelow(folders, s.ino, () => this.#nameOf(s))
    if (!path) return
    await this.#nameEvents({ dir: s.ino, key: s.key, path }, s, later.get(id) ?? this.#p.tree.rows.dentry(s.ino, s.key), false)
    later.set(id, s.was)
    if (s.name.length > 0) this.#sealed.set(id, s.name)
  }

  /** A creation or a write, under the file's latest path. */
  async #fileBelow(folders: Folders, { what, ino, op, tMs }: Change): Promise<void> {
    const inode = this.#p.tree.get(ino)
    const folder = inode && folders.folderOf(inode)
    if (!inode || !folder || !(folders.isInScope(folder) || (inode.isDir && folders.isParentOfScope(folder)))) return
    const place = folders.locate(inode.ino)
    const path = place && await this.#pathBelow(folders, place.parent, () => place.name)
    if (!path) return
    if (what === 'birth') await this.#birthEvent(inode, path)
    else this.#tell({ timeMs: tMs, what: 'written', path, from: null, type: 'file', size: await this.#sizeAt(inode, tMs), op, ino: inode.ino })
  }

  #log(): VersionLog {
    const { history } = this.#p
    this.#cut()
    markSaves(this.#events, this.#followed, this.#p.past)
    this.#p.past.sync()
    markVersions(this.#p, this.#events, history.grain.burstMs)
    return { fromMs: history.fromMs === Infinity ? null : history.fromMs, retentionMs: history.retentionMs(), events: this.#events.map((e) => this.#signed(e)) }
  }

  /** A time that at least `limit` events have reached; -Infinity while there are fewer. */
  #floor(): number {
    if (this.#events.length >= (this.#floorMs === -Infinity ? 1 : 2) * this.#limit) {
      this.#cut()
      this.#floorMs = this.#events.at(-1)?.timeMs ?? Infinity
    }
    return this.#floorMs
  }

  /** Leaves the last `limit`. */
  #cut(): void {
    const found = (e: Event): number => this.#found.get(e)!
    this.#events = this.#events.sort((a, b) => b.timeMs - a.timeMs || b.op - a.op || found(b) - found(a)).slice(0, this.#limit)
  }

  #tell(event: Event): void {
    const id = `${event.op} ${event.what} ${event.path.toString('latin1')}`
    if (this.#told.has(id)) return
    this.#told.add(id)
    this.#found.set(event, this.#told.size)
    this.#events.push(event)
  }

  #signed({ op, ino: _ino, ...e }: Event): VersionEvent {
    const { log, tree, device: own } = this.#p
    const inc = Math.floor(op / INO_HIGH)
    const device = inc > 0 ? log.deviceOf(inc) : undefined
    return { ...e, device: device ? encodeZ32(device) : null, deviceName: tree.rows.author(inc), isThisDevice: device?.equals(own.publicKey) ?? false, ...(this.#p.placeOf && { block: this.#p.placeOf(op) }) }
  }

  // --- steps ----------------------------------------------------------------

  async *#names({ dir, key }: Pick<Spot, 'dir' | 'key'>, before?: NameStep): AsyncGenerator<NameStep> {
    for await (const s of this.#back(dir, before)) if (s.what === 'name' && s.key.equals(key)) yield s
  }

  /**
   * Finds what has the path `names` below `ino`, or had it last. A directory may have been deleted and created again,
   * so this tries each one that has had a name, newest first.
   */
  async #find(ino: number, names: Buffer[], spot?: Spot, tried = new Set<string>()): Promise<{ ino: number; spot: Spot | undefined } | undefined> {
    const { tree } = this.#p
    const id = `${ino} ${names.length}`
    if (ino === 0 || tried.has(id)) return undefined
    tried.add(id)
    const [name, ...rest] = names
    if (!name) return { ino, spot }
    await this.#breathe()
    const at = { dir: ino, key: Buffer.from(tree.pastKeyOf(ino, name)), path: Buffer.concat([spot?.path ?? EMPTY, SLASH, name]) }
    const current = await this.#find(tree.rows.dentry(ino, at.key), rest, at, tried)
    if (current) return current
    for await (const s of this.#names(at)) {
      const former = await this.#find(s.was, rest, at, tried)
      if (former) return former
    }
    return undefined
  }

  async #sizeAt(inode: Inode, atMs: number): Promise<number | null> {
    let sizes = this.#sizes.get(inode.ino)
    if (!sizes) {
      const steps: { tMs: number; size: number | null }[] = []
      let size: number | null = inode.size
      for await (const s of this.#back(inode.ino)) {
        if (s.what !== 'content') continue
        steps.push({ tMs: s.tMs, size })
        // The versions before a gap were dropped, along with their sizes.
        size = s.after === s.version ? null : s.size
      }
      sizes = [...momentsOf(steps.reverse())].map(({ tMs, count }) => ({ tMs, size: steps[count - 1]!.size })).sort((a, b) => a.tMs - b.tMs).reverse()
      sizes.push({ tMs: -Infinity, size })
      this.#sizes.set(inode.ino, sizes)
    }
    // By halves: the first that was written at or before `atMs`.
    let [from, to] = [0, sizes.length - 1]
    while (from < to) {
      const middle = (from + to) >> 1
      if (sizes[middle]!.tMs <= atMs) to = middle
      else from = middle + 1
    }
    return sizes[from]!.size
  }

  // --- one name -------------------------------------------------------------

  /** All that stood under one name: each with what was written to it, and where it came from. */
  async #placeEvents(spot: Spot): Promise<void> {
    const { rows } = this.#p.tree
    let next = rows.dentry(spot.dir, spot.key)
    const stood = (ino: number, endMs: number) => this.#fileEvents(ino, endMs, spot.path)
    await stood(next, Infinity)
    const before = this.#events.length
    let steps = 0
    for await (const s of newestSteps(this.#p.db, () => this.#names(spot), () => ++steps >= this.#limit && this.#events.length - before >= this.#limit)) {
      await stood(s.was, s.tMs)
      await this.#nameEvents(spot, s, next, true)
      next = s.was
    }
  }

  async #fileEvents(ino: number, endMs: number, path: Buffer): Promise<void> {
    const at = this.#p.tree.rows.resolve(ino)
    const inode = ino === 0 || this.#known.has(at) ? undefined : this.#p.tree.get(at)
    if (!inode) return
    this.#known.add(at)
    await this.#birthEvent(inode, path)
    if (inode.isFile) await this.#contentEvents(inode, endMs, path)
  }

  async #birthEvent(inode: Inode, path: Buffer): Promise<void> {
    const birth = this.#p.past.birthOf(inode.ino)
    if (!birth || inode.ino === this.#system) return
    const size = inode.isFile ? await this.#sizeAt(inode, -Infinity) : null
    this.#tell({ timeMs: birth.tMs, what: birth.how === 'other' ? 'aside' : 'created', path, from: null, type: typeOf(inode.mode), size, op: birth.op, ino: inode.ino })
  }

  async #contentEvents(inode: Inode, endMs: number, path: Buffer): Promise<void> {
    let { size } = inode
    let told = 0
    for await (const s of newestSteps(this.#p.db, () => this.#back(inode.ino), () => told >= this.#limit)) {
      if (s.what !== 'content') continue
      if (s.tMs <= endMs) {
        this.#tell({ timeMs: s.tMs, what: 'written', path, from: null, type: 'file', size, op: s.op, ino: inode.ino })
        told++
      }
      ;({ size } = s as ContentStep)
    }
  }

  /** What a step did to a name: what it stood for went away, or came. `next`: what it stood for later. `follows`: renames before are told, too. */
  async #nameEvents(spot: Spot, s: NameStep, next: number, follows: boolean): Promise<void> {
    await this.#breathe()
    const others = this.#p.past.siblings(s)
    // Whence it came, and where that went which was here.
    const came = others.find((o) => o.was !== 0 && o.was !== s.was && (s.was === 0 || s.isGone || next === o.was))
    const went = s.was !== 0 && !s.isGone ? others.find((o) => o !== came && (o.was === 0 || o.isGone)) ?? (came && next === came.was && !came.isGone ? came : undefined) : undefined
    if (came && s.how === 'rename') await this.#noteFollowed(spot, s, came)
    else if (went && s.how === 'rename') await this.#noteFollowed(spot, went, s)
    // Of all names in a directory a move within it is told of where it ended.
    if (went && (follows || went.ino !== spot.dir)) await this.#event(s, s.was, 'renamed', await this.#pathAt(spot, went), spot.path)
    else if (went) { /* it is */ }
    else if (s.was !== 0 && !came) await this.#event(s, s.was, 'deleted', spot.path, null)
    if (s.how === 'rename' && came) {
      await this.#event(s, came.was, 'renamed', spot.path, await this.#pathAt(spot, came))
      if (follows) await this.#formerStays(spot, s, came.was)
    } else if (s.was === 0 && next !== 0 && s.how === 'link') await this.#event(s, next, 'linked', spot.path, null)
    else if (s.was === 0 && next !== 0 && s.how === 'other') await this.#event(s, next, 'aside', spot.path, null)
  }

  /** If a rename has only let a save follow its document, the document's own move is listed in its place. */
  async #noteFollowed(spot: Spot, to: NameStep, from: NameStep): Promise<void> {
    const save = await this.#trail.followedSaves.of(to, from)
    if (!save) return
    const path = await this.#pathAt(spot, from)
    this.#followed.set(save.ino, { ...save, path })
    await this.#event(save.filing, save.left.was, 'renamed', await this.#pathAt(spot, to), path)
  }

  async #event(s: NameStep, ino: number, what: VersionEvent['what'], path: Buffer, from: Buffer | null): Promise<void> {
    const { tree } = this.#p
    const inode = tree.get(tree.rows.resolve(ino))
    if (inode?.ino === this.#system) return
    this.#tell({ timeMs: s.tMs, what, path, from, type: inode ? typeOf(inode.mode) : 'file', size: inode?.isFile ? await this.#sizeAt(inode, s.tMs) : null, op: s.op, ino: inode?.ino ?? ino })
  }

  /** What happened to a document under other names, before the rename `arrival` brought it to `spot` as `ino`. */
  async #formerStays(spot: Spot, arrival: NameStep, ino: number): Promise<void> {
    let count = 0
    for await (const stay of this.#trail.stays({ ...spot, ino, end: undefined }, arrival)) {
      if (!stay.end) continue
      // What was at the place that is asked for is told of there.
      if ((stay.dir === spot.dir && stay.key.equals(spot.key)) || ++count > this.#limit) return
      await this.#stayEvents(spot, stay, stay.end)
    }
  }

  async #stayEvents(spot: Spot, { ino, rename, replaced }: Stay, end: NameStep): Promise<void> {
    const path = await this.#pathAt(spot, end)
    await this.#fileEvents(ino, end.tMs, path)
    if (rename) await this.#noteFollowed(spot, rename.to, rename.from)
    if (rename) await this.#event(rename.to, ino, 'renamed', path, await this.#pathAt(spot, rename.from))
    if (!replaced || replaced === rename?.to) return
    const backup = this.#trail.destinationOf(replaced)
    if (backup) await this.#event(replaced, replaced.was, 'renamed', await this.#pathAt(spot, backup), path)
    else await this.#event(replaced, replaced.was, 'deleted', path, null)
  }

  /** The path of the name that a step changed; its directory where that is now. */
  async #pathAt(spot: Spot, s: NameStep): Promise<Buffer> {
    const { tree } = this.#p
    const name = s.ino === spot.dir && s.key.equals(spot.key) ? spot.path.subarray(spot.path.lastIndexOf(47) + 1) : await this.#nameOf(s)
    if (s.ino === spot.dir) return Buffer.concat([spot.path.subarray(0, spot.path.lastIndexOf(47) + 1), name])
    const folder = this.#folders?.get(s.ino)
    if (folder) return this.#folders!.pathOf(folder, name)
    const dir = tree.get(s.ino)
    const above = dir && dir.nlink > 0 ? pathOf(tree, dir) : undefined
    return Buffer.concat([above ?? Buffer.from('...'), SLASH, name])
  }

  /** Names of steps at which they stood for nothing. */
  readonly #sealed = new Map<string, Buffer | undefined>()

  /** Of one that stood for nothing the name is with whatever else it stood for. */
  async #nameOf(s: NameStep): Promise<Buffer> {
    const { tree } = this.#p
    const id = `${s.ino} ${s.key.toString('latin1')}`
    let sealed = s.name.length > 0 ? s.name : this.#sealed.get(id) ?? tree.rows.named(s.ino, s.key)?.name
    if (!sealed && !this.#sealed.has(id)) {
      for await (const o of this.#names({ dir: s.ino, key: s.key })) {
        if (o.name.length === 0) continue
        sealed = o.name
        break
      }
    }
    this.#sealed.set(id, sealed)
    return sealed ? tree.openName(s.key, sealed) : Buffer.from('?')
  }

  // --- a directory ----------------------------------------------------------

  /** What was made in a directory, came into it, and left it. */
  async #directoryEvents(dir: number, path: Buffer): Promise<void> {
    const { tree } = this.#p
    const inside = (name: Buffer) => Buffer.concat([path, SLASH, name])
    const made = async (ino: number, name: Buffer) => {
      const inode = tree.get(tree.rows.resolve(ino))
      if (inode) await this.#birthEvent(inode, inside(name))
    }
    /** Of each name: what it stood for after the step that comes next here, and whether that was made under it, as far as is known. */
    const later = new Map<string, { ino: number; key: Buffer; name: Buffer }>()
    const before = this.#events.length
    for await (const s of newestSteps(this.#p.db, () => this.#back(dir), () => this.#events.length - before >= this.#limit)) {
      if (s.what !== 'name') continue
      const k = s.key.toString('latin1')
      const next = later.get(k)?.ino ?? tree.rows.dentry(dir, s.key)
      const spot = { dir, key: s.key, path: inside(await this.#nameOf(s)) }
      await this.#nameEvents(spot, s, next, false)
      if (next !== 0 && (!hasCome(s) || (s.how === 'create' && this.#p.past.birthOf(next)?.op === s.op)) && !this.#p.past.siblings(s).some(({ was }) => was === next)) await made(next, spot.path.subarray(path.length + 1))
      later.set(k, { ino: s.was, key: s.key, name: spot.path.subarray(path.length + 1) })
    }
    // What had not come by any of these was made here, or came earlier than all that is told.
    for (const { ino, name } of later.values()) {
      if (ino !== 0) await made(ino, name)
      await this.#breathe()
    }
    await this.#births(dir, made, later)
  }

  /** Of what is there, and has always had its name. */
  async #births(dir: number, made: (ino: number, name: Buffer) => Promise<void>, changed: ReadonlyMap<string, unknown>): Promise<void> {
    const { tree } = this.#p
    let cookie = 0
    for (let isMore = true, count = 0; isMore; count += PAGE_ROWS.value) {
      if (count > LISTED_ENTRIES.value) {
        for await (const { ino, key, name } of newestBirths(this.#p, dir, () => this.#floor())) if (!changed.has(key.toString('latin1'))) await made(ino, name)
        return
      }
      const inode = tree.get(dir)
      // An alias has no entries of its own.
      if (inode?.ino !== dir) return
      const batch: [Buffer, number][] = []
      isMore = false
      tree.list(inode, cookie, (name, ino, next) => {
        if (batch.length >= PAGE_ROWS.value) return !(isMore = true)
        batch.push([name, ino])
        cookie = next
        return true
      })
      for (const [name, ino] of batch) if (!changed.has(tree.keyOf(dir, name)!.toString('latin1'))) await made(ino, name)
      // A directory of any size, and `limit` events.
      if (this.#events.length > 4 * this.#limit + PAGE_ROWS.value) this.#cut()
      await this.#breathe()
    }
  }
}

/** Whether a name stands, after a step, for what came there, and was not made there later. */
function hasCome(s: NameStep): boolean { return s.was === 0 || (s.isGone && s.how === 'rename') }

const SLASH = Buffer.from('/')
const EMPTY = Buffer.alloc(0)

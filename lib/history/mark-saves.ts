/** Marks the events of `dfs log` that together are one recorded save. */
import type { VersionEvent } from '../api.js'
import { saveIn } from '../tree/history-facts.js'
import type { Past } from '../tree/past.js'
import type { FollowedSave } from './followed-saves.js'
import { areTogether, isSameDevice, type Act } from './saves.js'
import { isOwnTemporary, isTemporaryName } from './temporary-files.js'

export interface FileEvent extends Omit<VersionEvent, 'device' | 'deviceName' | 'isThisDevice'> {
  op: number
  ino: number
}

/** A save that has followed its document, and the path at which it was made. */
export type PlacedSave = FollowedSave & { path: Buffer }

/** `events` are the newest first, and are changed in place. `followed` is by the inode of the new version. */
export function markSaves(
  events: readonly FileEvent[],
  followed: ReadonlyMap<number, PlacedSave>,
  past: Pick<Past, 'factsOf'>,
): void {
  const all = events.filter(({ type }) => type === 'file').reverse()
  const steps = markDetours(all, followed)
  const files = all.filter(({ isPartOfSave }) => !isPartOfSave)
  const saves = new Saves(all, past)
  for (const event of files) saves.add(event)
  // If the merge had moved the old version away, it may have refused the op that has recorded the save.
  for (const own of steps.values()) {
    if (own.some(({ isSave }) => isSave)) continue
    const first = own.filter((event) => areTogether(actOf(own[0]), actOf(event)))
    for (const event of first.slice(0, -1)) demote(event)
    first.at(-1)!.isSave = true
  }
  markLeftovers(files)
  markLeftovers(files.reverse())
}

/** Marks the moves that only let saves follow their documents. Returns the earlier events of each of those saves. */
function markDetours(
  events: readonly FileEvent[],
  followed: ReadonlyMap<number, PlacedSave>,
): Map<number, FileEvent[]> {
  const ops = new Set([...followed.values()].flatMap((save) => save.ops))
  const steps = new Map<number, FileEvent[]>()
  const moved = new Set<number>()
  for (const event of events) {
    const { ino, op, from } = event
    const save = moved.has(ino) ? undefined : followed.get(ino)
    if (op === save?.ops[0]) moved.add(ino)
    if (ops.has(op) && (from || !save)) demote(event)
    if (!save || event.isPartOfSave) continue
    if (!from) event.path = save.path
    if (!steps.get(ino)?.push(event)) steps.set(ino, [event])
  }
  return steps
}

class Saves {
  readonly #past: Pick<Past, 'factsOf'>
  /** A creation or a write is listed under a later path of its file. This is the path that the file was created with. */
  readonly #firstPaths = new Map<number, Buffer>()
  /** The creation and the writes of each file since its last rename. */
  readonly #writes = new Map<number, FileEvent[]>()
  /** The last rename or deletion of each file, and the writes that came before it. */
  readonly #departures = new Map<number, { event: FileEvent; writes: FileEvent[] }>()
  /** The event that stands for a save, by the new inode and by the old one. */
  readonly #byNew = new Map<number, FileEvent>()
  readonly #byOld = new Map<number, FileEvent>()

  constructor(events: readonly FileEvent[], past: Pick<Past, 'factsOf'>) {
    this.#past = past
    for (const { ino, from } of events) if (from && !this.#firstPaths.has(ino)) this.#firstPaths.set(ino, from)
  }

  /** Takes the next newer event. */
  add(event: FileEvent): void {
    const { what, ino, path } = event
    if (what === 'created') {
      this.#writes.set(ino, [event, ...(this.#writes.get(ino) ?? [])])
      const old = this.#predecessorOf(event)
      if (old === 0) return
      event.path = this.#firstPaths.get(ino) ?? path
      this.#complete(event, old)
    } else if (what === 'written' || what === 'linked') this.#written(event)
    else if (what === 'renamed' || what === 'deleted') this.#departed(event)
  }

  /** The file that an event has replaced by a save, or 0. */
  #predecessorOf({ op, ino }: FileEvent): number {
    const save = saveIn(this.#past.factsOf(op))
    return save?.ino === ino ? save.predecessor : 0
  }

  /** A save that has created an empty file is complete with the first write. */
  #written(event: FileEvent): void {
    if (!this.#writes.get(event.ino)?.push(event)) this.#writes.set(event.ino, [event])
    const save = this.#byNew.get(event.ino)
    if (event.what !== 'written' || save?.size !== 0 || !areTogether(actOf(save), actOf(event))) return
    demote(save)
    event.path = save.path
    this.#complete(event, 0)
  }

  #departed(event: FileEvent): void {
    const { ino, from, op } = event
    const writes = this.#writes.get(ino) ?? []
    this.#writes.delete(ino)
    this.#departures.set(ino, { event, writes })
    const [old, save] = [this.#predecessorOf(event), this.#byOld.get(ino)]
    if (old !== 0 || (from && idOf(from).split('/').some(isOwnTemporary))) {
      for (const write of writes) demote(write)
      this.#complete(event, old)
    } else if (op === save?.op) this.#putAside(ino, save)
    else if (save && !from && areTogether(actOf(save), actOf(event))) demote(event)
  }

  #complete(event: FileEvent, old: number): void {
    event.isSave = true
    this.#byNew.set(event.ino, event)
    if (old === 0) return
    this.#byOld.set(old, event)
    this.#putAside(old, event)
  }

  /** Marks the step that has moved the old version out of the way. That version was written under the document's path. */
  #putAside(old: number, save: FileEvent): void {
    const { event, writes = [] } = this.#departures.get(old) ?? {}
    if (!event || !isSameDevice(event, save) || !(event.from ?? event.path).equals(save.path)) return
    demote(event)
    for (const write of writes) write.path = save.path
  }
}

/** Marks the changes of temporary files that closely follow a save in their folder, in the order of `events`. */
function markLeftovers(events: readonly FileEvent[]): void {
  const saves = new Map<string, FileEvent>()
  for (const event of events) {
    const folder = idOf(event.path.subarray(0, event.path.lastIndexOf('/')))
    const [save, isTemporary] = [saves.get(folder), !event.from && isTemporaryName(nameOf(event.path))]
    if (event.isSave && !isTemporary) saves.set(folder, event)
    else if (save && isTemporary && areTogether(actOf(save), actOf(event))) demote(event)
  }
}

function demote(event: FileEvent): void {
  delete event.isSave
  event.isPartOfSave = true
}

const actOf = ({ op, timeMs }: FileEvent): Act => ({ op, tMs: timeMs })
const idOf = (path: Buffer): string => path.toString('latin1')
const nameOf = (path: Buffer): Buffer => path.subarray(path.lastIndexOf('/') + 1)

/** Marks the events of `dfs log` that together are one save (saves.ts). */
import type { VersionEvent } from '../api.js'
import type { FollowedSave } from './followed-saves.js'
import { areTogether, isBackupName, isScratchName, isWrittenFor, type Act } from './saves.js'
import { isTemporaryName } from './temporary-files.js'

export interface FileEvent extends Omit<VersionEvent, 'device' | 'deviceName' | 'isThisDevice'> {
  op: number
  ino: number
  /** For a rename, the file that had the new name. */
  over?: number
}

/** A save that has followed its document, and the path at which it was made. */
export type PlacedSave = FollowedSave & { path: Buffer }

/** `events` are the newest first, and are changed in place. `followed` is by the inode of the new version. */
export function markSaves(events: readonly FileEvent[], followed: ReadonlyMap<number, PlacedSave>): void {
  const all = events.filter(({ type }) => type === 'file').reverse()
  const steps = markDetours(all, followed)
  const files = all.filter(({ isPartOfSave }) => !isPartOfSave)
  const saves = new Saves(all)
  for (const event of files) saves.add(event)
  // If the merge had moved the old version away, the steps that remain do not look like a save.
  for (const own of steps.values()) {
    if (own.some(({ isSave }) => isSave)) continue
    for (const event of own.slice(0, -1)) demote(event)
    own.at(-1)!.isSave = true
  }
  markLeftovers(files)
  markLeftovers(files.reverse())
}

/** Marks the moves that only let saves follow their documents. Returns the other steps of each of those saves. */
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
    const isStep = areTogether(actOf(event), save.saving) || event.timeMs < save.saving.tMs
    if (isStep && !steps.get(ino)?.push(event)) steps.set(ino, [event])
  }
  return steps
}

class Saves {
  /** A creation or a write is listed under a later path of its file. This is the path that the file was created with. */
  readonly #firstPaths = new Map<number, Buffer>()
  /** The creation and the writes of each file since its last rename. */
  readonly #writes = new Map<number, FileEvent[]>()
  /** By path, the last event that may have made room for a new version. */
  readonly #freed = new Map<string, FileEvent>()
  /** The event that stands for a save, by the new inode and by the old one. */
  readonly #byNew = new Map<number, FileEvent>()
  readonly #byOld = new Map<number, FileEvent>()
  /** The renames so far, by op. An exchange has two. */
  readonly #renames = new Map<number, FileEvent>()
  /** The writes that came before each rename. */
  readonly #formerWrites = new Map<FileEvent, FileEvent[]>()

  constructor(events: readonly FileEvent[]) {
    for (const { ino, from } of events) if (from && !this.#firstPaths.has(ino)) this.#firstPaths.set(ino, from)
  }

  /** Takes the next newer event. */
  add(event: FileEvent): void {
    const { what, ino, path } = event
    if (what === 'created') {
      const firstPath = this.#firstPaths.get(ino) ?? path
      this.#writes.set(ino, [event, ...(this.#writes.get(ino) ?? [])])
      if (this.#fill(event, firstPath)) event.path = firstPath
    } else if (what === 'written' || what === 'linked') this.#written(event)
    else if (what === 'renamed') this.#renamed(event)
    else if (what === 'deleted') {
      const save = this.#byOld.get(ino)
      if (save && areTogether(actOf(save), actOf(event))) demote(event)
      else this.#freed.set(idOf(path), event)
    }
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

  #renamed(event: FileEvent): void {
    const { ino, path, from, over, op } = event
    const [steps, counterpart] = [this.#writes.get(ino) ?? [], this.#renames.get(op)]
    const [birth, overBirth] = [this.#birthOf(ino), this.#birthOf(over ?? 0)]
    this.#writes.delete(ino)
    this.#renames.set(op, event)
    if (!from) return
    const isBackup = isBackupName(nameOf(from), nameOf(path))
    this.#formerWrites.set(event, steps)
    if (counterpart?.isSave) return this.#putAside(event)
    if (isBackup) return void this.#freed.set(idOf(from), event)
    // Of two new files that are exchanged, the later one is the new version.
    if (!birth || !isWrittenFor(actOf(birth), actOf(event)) || (overBirth?.timeMs ?? 0) > birth.timeMs) return
    if (!this.#fill(event, path) && !over && !isScratchName(nameOf(from))) return
    for (const step of steps) demote(step)
    if (counterpart) this.#putAside(counterpart)
    this.#complete(event, over ?? 0)
  }

  /** Undefined if the file has been renamed since. */
  #birthOf(ino: number): FileEvent | undefined {
    const first = this.#writes.get(ino)?.[0]
    return first?.what === 'created' ? first : undefined
  }

  /** Completes a save if the event fills a path that has just been freed. */
  #fill(event: FileEvent, path: Buffer): boolean {
    const freed = this.#freed.get(idOf(path))
    this.#freed.delete(idOf(path))
    if (!freed || freed.ino === event.ino || !areTogether(actOf(freed), actOf(event))) return false
    this.#putAside(freed)
    this.#complete(event, freed.ino)
    return true
  }

  /** `event` has moved the old version out of the way. That version was written under the document's path. */
  #putAside(event: FileEvent): void {
    demote(event)
    for (const write of this.#formerWrites.get(event) ?? []) write.path = event.from!
  }

  #complete(event: FileEvent, old: number): void {
    event.isSave = true
    this.#byNew.set(event.ino, event)
    if (old !== 0) this.#byOld.set(old, event)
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

/** The names of the objects in a target, below the prefix of the drive. docs/internals/formats.md, "Backup". */
import { randomBytes } from 'node:crypto'
import type { BackupSet } from '../api/backups.js'
import type { StoredObject } from '../store/backends/backend.js'

export const DAY_MS = 86_400_000

export const DIGEST_BYTES = 24

const NUMBER_DIGITS = 8
const TIME_DIGITS = 14

const digits = (value: number, count: number): string => String(Math.max(0, Math.floor(value))).padStart(count, '0')
const lastOf = (name: string): string => name.slice(name.lastIndexOf('/') + 1)
const randomHex = (bytes: number): string => randomBytes(bytes).toString('hex')

/** Sets are ordered by `number`, because the clock may have been wrong. */
export interface ListedSet extends BackupSet {
  number: number
  head: StoredObject
  /** The names of its objects that are missing or damaged, if any. This is looked up only before sets are removed. */
  damaged?: string[]
  /** Its head cannot be opened, but it may be intact, and sealed with a later secret than this device has. */
  mayNeedKey?: true
}

export function newSetId(number: number, timeMs: number): string {
  return digits(number, NUMBER_DIGITS) + digits(timeMs, TIME_DIGITS) + randomHex(4)
}

export const headName = (setId: string): string => `sets/${setId}`
/** Every set has this part. Those of formats 1 and 2 may have more, with higher numbers. */
export const ownPartName = (setId: string): string => `metadata/${setId}00000`
export const newUnusedName = (timeMs: number): string => `unused/${digits(timeMs, TIME_DIGITS)}${randomHex(4)}`
export const newMembersName = (digest: Buffer): string => `members/${digest.toString('hex')}${randomHex(4)}`
export const damageNoteName = (name: string): string => `damaged/${lastOf(name)}`
export const unusedSinceMs = (name: string): number => Number(name.slice(7, 7 + TIME_DIGITS))

/** Packs are spread over 256 folders, because FAT file systems limit the size of a folder. */
export function newPackName(setNumber: number): string {
  return `packs/${randomHex(1)}/${digits(setNumber, NUMBER_DIGITS)}${randomHex(8)}`
}

export const isPackName = (name: string): boolean => name.startsWith('packs/')

export type SharedKind = 'parts' | 'lists'

/** The random digits let a run replace a damaged object without overwriting it. */
export function newSharedName(kind: SharedKind, setNumber: number, digest: string): string {
  return `${kind}/${digest.slice(0, 2)}/${digits(setNumber, NUMBER_DIGITS)}${digest}${randomHex(4)}`
}

export const isListName = (name: string): boolean => name.startsWith('lists/')
export const isSharedName = (name: string): boolean => name.startsWith('parts/') || isListName(name)

/** The digest of the contents of a shared part or a list. */
export function digestIn(name: string): string {
  return lastOf(name).slice(NUMBER_DIGITS, NUMBER_DIGITS + 2 * DIGEST_BYTES)
}

/** The number of the set for which a pack, a part or a list was written. */
export function writtenFor(name: string): number {
  return Number(lastOf(name).slice(0, NUMBER_DIGITS))
}

export function newestFirst(objects: readonly StoredObject[]): StoredObject[] {
  return objects.toSorted((a, b) => writtenFor(b.name) - writtenFor(a.name) || (a.name < b.name ? -1 : 1))
}

export function listedSet(head: StoredObject): ListedSet {
  const id = head.name.slice('sets/'.length)
  const timeMs = Number(id.slice(NUMBER_DIGITS, NUMBER_DIGITS + TIME_DIGITS))
  return { id, timeMs, number: Number(id.slice(0, NUMBER_DIGITS)), head }
}

/** A listing of a target. Objects with unknown names are left alone. */
export class Inventory {
  /** Oldest first. These are only names; catalog.ts finds out which of them are sets. */
  readonly sets: ListedSet[]
  /** Newest first. */
  readonly packs: StoredObject[]
  /** The parts that belong to one set. */
  readonly ownParts: StoredObject[]
  /** The parts and the lists that several sets can use. Newest first. */
  readonly shared: StoredObject[]
  readonly unusedLists: StoredObject[]
  readonly members: StoredObject[]
  readonly damageNotes: StoredObject[]
  /** The record of the device that may write to the target. */
  readonly writer: StoredObject | undefined
  readonly totalBytes: number
  readonly #sizes: Map<string, number>
  readonly #copies: Map<string, StoredObject[]>

  constructor(objects: readonly StoredObject[]) {
    const sorted = [...objects].sort((a, b) => (a.name < b.name ? -1 : 1))
    const matching = (pattern: RegExp): StoredObject[] => sorted.filter(({ name }) => pattern.test(name))
    this.sets = matching(/^sets\/\d{22}[\da-f]{8}$/).map(listedSet)
    this.packs = newestFirst(matching(/^packs\/[\da-f]{2}\/\d{8}[\da-f]{16}$/))
    this.shared = newestFirst(matching(/^(parts|lists)\/[\da-f]{2}\/\d{8}[\da-f]{56}$/))
    this.#copies = Map.groupBy(this.shared, ({ name }) => digestIn(name))
    this.ownParts = matching(/^metadata\/\d{22}[\da-f]{8}\d{5}$/)
    this.unusedLists = matching(/^unused\/\d{14}[\da-f]{8}$/)
    this.members = matching(/^members\/[\da-f]{72}$/)
    this.damageNotes = matching(/^damaged\/\d{8}([\da-f]{16}|[\da-f]{56})$/)
    this.writer = matching(/^writers\/\d{8}[\da-f]{32}$/).at(-1)
    this.totalBytes = objects.reduce((sum, { bytes }) => sum + bytes, 0)
    this.#sizes = new Map(objects.map(({ name, bytes }) => [name, bytes]))
  }

  /** Whether the object exists, with this size. */
  has({ name, bytes }: StoredObject): boolean {
    return this.#sizes.get(name) === bytes
  }

  bytesOf(name: string): number | undefined {
    return this.#sizes.get(name)
  }

  /** The shared objects whose names have this digest, newest first. */
  copiesOf(digest: string): StoredObject[] {
    return this.#copies.get(digest) ?? []
  }

  /** A head that cannot be read, and that has no metadata either, is not a set that could ever be restored. */
  hasMetadataOf({ id }: BackupSet): boolean {
    return this.#sizes.has(ownPartName(id))
  }

  /** The name of a record that makes `writerId` the writer. */
  nextWriterName(writerId: string): string {
    return `writers/${digits((this.writer ? writtenFor(this.writer.name) : 0) + 1, NUMBER_DIGITS)}${writerId}`
  }
}

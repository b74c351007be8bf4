/** The encoding of results that contain bytes. Names and paths are sent as Latin-1, which holds every byte. */
import type { Conflict, ConflictSide, Dirent, OnlyHere, Path, VersionLog, WatchEvent } from '../api.js'
import { packPath, unpackPath } from './fields.js'

/** An answer has either a JSON value or a payload. */
export interface Reply {
  value: unknown
  payload?: Buffer
}

export interface Result<T> {
  pack(result: T): Reply
  unpack(reply: Required<Reply>): T
}

/** The client trusts its daemon to send the form that `pack` makes. */
function converted<T, Wire>(pack: (result: T) => Wire, unpack: (wire: Wire) => T): Result<T> {
  return { pack: (result) => ({ value: pack(result) }), unpack: ({ value }) => unpack(value as Wire) }
}

const toText = (name: Path): string => Buffer.from(name).toString('latin1')
const toBytes = (text: string): Buffer => Buffer.from(text, 'latin1')

/** The default: JSON as it is. A call without a result answers null. */
export const plain: Result<unknown> = { pack: (value) => ({ value }), unpack: ({ value }) => value ?? undefined }
export const bytes: Result<Buffer> = { pack: (payload) => ({ value: null, payload }), unpack: ({ payload }) => payload }
export const path = converted<Path, string>(toText, toBytes)

export const names = converted(
  (list: Buffer[]) => list.map(toText),
  (list) => list.map(toBytes),
)

export interface DirectoryBatch {
  batch: Dirent[]
  done: boolean
}

export const directoryBatch = converted(
  ({ batch, done }: DirectoryBatch) => ({ batch: batch.map((e) => ({ ...e, name: toText(e.name) })), done }),
  ({ batch, done }) => ({ batch: batch.map((e) => ({ ...e, name: toBytes(e.name) })), done }),
)

/** The events of the watch with this handle. */
export interface WatchBatch {
  handle: number
  events: WatchEvent[]
}

export const watchBatches = converted(
  (list: WatchBatch[]) =>
    list.map((batch) => ({ ...batch, events: batch.events.map((e) => ({ ...e, name: e.name && toText(e.name) })) })),
  (list) =>
    list.map(({ handle, events }) => ({
      handle,
      events: events.map((e) => ({ ...e, name: e.name === null ? null : toBytes(e.name) })),
    })),
)

const packSide = (side: ConflictSide) => ({ ...side, path: toText(side.path) })
const unpackSide = (side: ReturnType<typeof packSide>): ConflictSide => ({ ...side, path: toBytes(side.path) })

export const conflicts = converted(
  (list: Conflict[]) => list.map(({ aside, plain }) => ({ aside: packSide(aside), plain: plain && packSide(plain) })),
  (list) => list.map(({ aside, plain }) => ({ aside: unpackSide(aside), plain: plain && unpackSide(plain) })),
)

export const versionLog = converted(
  (log: VersionLog) => ({
    ...log,
    events: log.events.map((e) => ({ ...e, path: toText(e.path), from: e.from && toText(e.from) })),
  }),
  (log) => ({
    ...log,
    events: log.events.map((e) => ({ ...e, path: toBytes(e.path), from: e.from === null ? null : toBytes(e.from) })),
  }),
)

function withPaths<From, To>(answer: { onlyHere?: { paths: From[] } }, convert: (path: From) => To): object {
  const { onlyHere } = answer
  return onlyHere ? { ...answer, onlyHere: { ...onlyHere, paths: onlyHere.paths.map(convert) } } : answer
}

/** The answer of a daemon that may be about to end. Older daemons answer null. */
export const departure = converted<{ onlyHere?: OnlyHere }, object | null>(
  (answer) => withPaths(answer, packPath),
  (answer) => withPaths(answer ?? {}, unpackPath),
)

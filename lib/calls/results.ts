/** The encoding of results that contain bytes. Names and paths are sent as Latin-1, which holds every byte. */
import type { Conflict, ConflictSide, Dirent, Notice, OnlyHere, Path, VersionLog, WatchEvent } from '../api.js'
import type { KeptFile } from '../api/members.js'
import { packPath, unpackPath } from './fields.js'

/** The value beside a payload must fit into the header of a frame. */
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

/** Converts all sides of a conflict. */
export function withSides<From, To>(
  { aside, plain, folder, ...rest }: { aside: From; plain: From | null; folder?: { versions: From[] } },
  convert: (side: From) => To,
): { aside: To; plain: To | null; folder?: { versions: To[] } } {
  const sides = { aside: convert(aside), plain: plain === null ? null : convert(plain) }
  return { ...sides, ...(folder && { folder: { ...folder, versions: folder.versions.map(convert) } }), ...rest }
}

export const conflicts = converted(
  (list: Conflict[]) =>
    list.map((one) => withSides(one, (side: ConflictSide) => ({ ...side, path: toText(side.path) }))),
  (list) => list.map((one) => withSides(one, (side) => ({ ...side, path: toBytes(side.path) })) as Conflict),
)

export const keptFiles = converted(
  (list: KeptFile[]) => list.map((one) => ({ ...one, path: toText(one.path) })),
  (list) => list.map((one) => ({ ...one, path: toBytes(one.path) })),
)

export const notices = converted(
  (list: Notice[]) => list.map((one) => ({ ...one, path: toText(one.path), other: one.other && toText(one.other) })),
  (list) =>
    list.map((one) => ({ ...one, path: toBytes(one.path), other: one.other === null ? null : toBytes(one.other) })),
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

/** The answer of a daemon that may be about to end. `dfs stop` also reaches daemons that answer null. */
export const departure = converted<{ onlyHere?: OnlyHere }, object | null>(
  (answer) => withPaths(answer, packPath),
  (answer) => withPaths(answer ?? {}, unpackPath),
)

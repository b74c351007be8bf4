/** The rows of the call table for recent changes. */
import type { RecentChanges, RecentChangesApi, UndoReport } from '../api/recent-changes.js'
import { arg, options, type CallOf } from './call.js'
import { count, optional, signal, text } from './fields.js'
import { path } from './params.js'
import type { Result } from './results.js'

/** A result whose paths have another type. */
type WithPaths<T, P> = T extends Buffer ? P : T extends object ? { [Key in keyof T]: WithPaths<T[Key], P> } : T

const toText = (bytes: Buffer): string => bytes.toString('latin1')
const toBytes = (latin1: string): Buffer => Buffer.from(latin1, 'latin1')

const listing: Result<RecentChanges> = {
  pack: (result) => ({
    value: {
      ...result,
      changes: result.changes.map((change) => ({
        ...change,
        folder: toText(change.folder),
        items: change.items.map((item) => ({ ...item, path: toText(item.path), from: item.from && toText(item.from) })),
      })),
    },
  }),
  unpack({ value }) {
    const wire = value as WithPaths<RecentChanges, string>
    const changes = wire.changes.map((change) => ({
      ...change,
      folder: toBytes(change.folder),
      items: change.items.map((item) => ({
        ...item,
        path: toBytes(item.path),
        from: item.from === null ? null : toBytes(item.from),
      })),
    }))
    return { ...wire, changes }
  },
}

const report: Result<UndoReport> = {
  pack: (result) => ({
    value: { ...result, keptItems: result.keptItems.map((item) => ({ ...item, path: toText(item.path) })) },
  }),
  unpack({ value }) {
    const wire = value as WithPaths<UndoReport, string>
    return { ...wire, keptItems: wire.keptItems.map((item) => ({ ...item, path: toBytes(item.path) })) }
  },
}

export const RECENT_CHANGES_CALLS = {
  recentChanges: {
    access: 'read-folder',
    params: [path, options({ limit: optional(count), signal })],
    result: listing,
    rest: { summary: 'List the latest saves and bulk changes below a folder, newest first' },
  },
  undoChange: {
    access: 'write-drive',
    changesTree: true,
    params: [arg('id', text), options({ signal })],
    result: report,
    rest: { summary: 'Undo a recent change, except for what has changed again since' },
  },
} as const satisfies { [Name in keyof RecentChangesApi]: CallOf<RecentChangesApi[Name]> }

/** The rows of the call table for recent changes. */
import type { ChangedItem, MergeSummary, RecentChanges, RecentChangesApi, UndoReport } from '../api/recent-changes.js'
import { arg, options, type CallOf } from './call.js'
import { count, optional, signal, text, texts } from './fields.js'
import { path } from './params.js'
import type { Result } from './results.js'

/** A result whose paths have another type. */
type WithPaths<T, P> = T extends Buffer ? P : T extends object ? { [Key in keyof T]: WithPaths<T[Key], P> } : T

const toText = (bytes: Buffer): string => bytes.toString('latin1')
const toBytes = (latin1: string): Buffer => Buffer.from(latin1, 'latin1')

type WireItem = WithPaths<ChangedItem, string>

function packItem(item: ChangedItem): WireItem {
  return { ...item, path: toText(item.path), from: item.from && toText(item.from) }
}

function unpackItem(item: WireItem): ChangedItem {
  return { ...item, path: toBytes(item.path), from: item.from === null ? null : toBytes(item.from) }
}

const items: Result<ChangedItem[]> = {
  pack: (result) => ({ value: result.map(packItem) }),
  unpack: ({ value }) => (value as WireItem[]).map(unpackItem),
}

const summaries: Result<MergeSummary[]> = {
  pack: (result) => ({
    value: result.map((one) => ({
      ...one,
      lines: one.lines.map((line) => ({ ...line, items: line.items.map(packItem) })),
    })),
  }),
  unpack: ({ value }) =>
    (value as WithPaths<MergeSummary, string>[]).map((one) => ({
      ...one,
      lines: one.lines.map((line) => ({ ...line, items: line.items.map(unpackItem) })),
    })),
}

const listing: Result<RecentChanges> = {
  pack: (result) => ({
    value: {
      ...result,
      changes: result.changes.map((change) => ({
        ...change,
        folder: toText(change.folder),
        formerFolder: change.formerFolder && toText(change.formerFolder),
        items: change.items.map(packItem),
      })),
    },
  }),
  unpack({ value }) {
    const wire = value as WithPaths<RecentChanges, string>
    const changes = wire.changes.map(({ formerFolder, ...change }) => ({
      ...change,
      ...(formerFolder !== undefined && { formerFolder: toBytes(formerFolder) }),
      folder: toBytes(change.folder),
      items: change.items.map(unpackItem),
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
  mergeSummaries: {
    access: 'read-drive',
    params: [options({ signal })],
    result: summaries,
    rest: { summary: 'List what dfs has done by itself when devices met in the last week' },
  },
  changeSince: {
    access: 'read-drive',
    params: [arg('mark', optional(text))],
    rest: { summary: 'Get a mark, and the ID of what this device has changed since an earlier mark' },
  },
  changeItems: {
    access: 'read-drive',
    params: [arg('id', text), options({ signal })],
    result: items,
    rest: { summary: 'List all items of one or more recent changes' },
  },
  undoChange: {
    access: 'write-drive',
    changesTree: true,
    params: [arg('id', text), options({ except: optional(texts()), only: optional(texts()), signal })],
    result: report,
    rest: { summary: 'Undo a recent change, except for what has changed again since' },
  },
} as const satisfies { [Name in keyof RecentChangesApi]: CallOf<RecentChangesApi[Name]> }

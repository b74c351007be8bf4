/** The rows of the call table for the trash. */
import type { TrashApi, TrashEntry, TrashListing, UndeleteReport } from '../api/trash.js'
import { arg, options, type CallOf } from './call.js'
import { boolean, count, flag, number, optional, signal } from './fields.js'
import { followed, path, progress } from './params.js'
import type { Result } from './results.js'

type WireListing = Omit<TrashListing, 'entries'> & { entries: (Omit<TrashEntry, 'path'> & { path: string })[] }
type WireReport = Omit<UndeleteReport, 'skippedPaths'> & { skippedPaths: string[] }

const toText = (bytes: Buffer): string => bytes.toString('latin1')
const toBytes = (text: string): Buffer => Buffer.from(text, 'latin1')

const listing: Result<TrashListing> = {
  pack: (result) => ({ value: { ...result, entries: result.entries.map((e) => ({ ...e, path: toText(e.path) })) } }),
  unpack({ value }) {
    const wire = value as WireListing
    return { ...wire, entries: wire.entries.map((e) => ({ ...e, path: toBytes(e.path) })) }
  },
}

const report: Result<UndeleteReport> = {
  pack: (result) => ({ value: { ...result, skippedPaths: result.skippedPaths.map(toText) } }),
  unpack({ value }) {
    const wire = value as WireReport
    return { ...wire, skippedPaths: wire.skippedPaths.map(toBytes) }
  },
}

export const dryRun = optional(boolean)

export const TRASH_CALLS = {
  trash: {
    access: 'read-drive',
    params: [
      arg('path', optional(followed)),
      options({ all: flag, limit: optional(count), untilMs: optional(number), signal }),
    ],
    result: listing,
    rest: { summary: 'List deleted files and folders, newest first' },
  },
  undelete: {
    access: 'write-drive',
    changesTree: true,
    params: [
      path,
      options({ deletedMs: optional(number), to: optional(followed), force: flag, dryRun, signal }),
      progress,
    ],
    result: report,
    rest: { summary: 'Undo the latest deletion of a file or folder, or the latest deletion inside a folder' },
  },
} as const satisfies { [Name in keyof TrashApi]: CallOf<TrashApi[Name]> }

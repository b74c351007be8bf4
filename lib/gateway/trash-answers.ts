/** The REST answers of the trash's calls, with paths as text. */
import type { TrashListing, UndeleteReport } from '../api/trash.js'
import { pathFields } from '../util/names.js'

export function trashAnswer(listing: TrashListing): object {
  return { ...listing, entries: listing.entries.map((entry) => ({ ...entry, ...pathFields(entry.path) })) }
}

export function undeleteAnswer(report: UndeleteReport): object {
  return { ...report, skippedPaths: report.skippedPaths.map(pathFields) }
}

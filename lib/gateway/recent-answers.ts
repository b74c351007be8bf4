/** The REST answers of the calls for recent changes, with paths as text. */
import type { RecentChanges, UndoReport } from '../api/recent-changes.js'
import { pathFields } from '../util/names.js'

export function recentAnswer(listing: RecentChanges): object {
  const changes = listing.changes.map((change) => ({
    ...change,
    folder: pathFields(change.folder),
    items: change.items.map((item) => ({
      ...item,
      ...pathFields(item.path),
      from: item.from && pathFields(item.from),
    })),
  }))
  return { ...listing, changes }
}

export function undoAnswer(report: UndoReport): object {
  return { ...report, keptItems: report.keptItems.map((item) => ({ ...item, ...pathFields(item.path) })) }
}

/** The REST answers of the calls for recent changes, with paths as text. */
import type { ChangedItem, MergeSummary, RecentChanges, UndoReport } from '../api/recent-changes.js'
import { pathFields } from '../util/names.js'

export function itemAnswer(item: ChangedItem): object {
  return { ...item, ...pathFields(item.path), from: item.from && pathFields(item.from) }
}

export function recentAnswer(listing: RecentChanges): object {
  const changes = listing.changes.map((change) => ({
    ...change,
    folder: pathFields(change.folder),
    formerFolder: change.formerFolder && pathFields(change.formerFolder),
    items: change.items.map(itemAnswer),
  }))
  return { ...listing, changes }
}

export function summaryAnswer(summary: MergeSummary): object {
  return { ...summary, lines: summary.lines.map((line) => ({ ...line, items: line.items.map(itemAnswer) })) }
}

export function undoAnswer(report: UndoReport): object {
  return { ...report, keptItems: report.keptItems.map((item) => ({ ...item, ...pathFields(item.path) })) }
}

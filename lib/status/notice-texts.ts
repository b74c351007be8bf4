/** The sentences for the notices of lib/offline-work/notices.ts. */
import type { NoticeKind } from '../api.js'
import type { NoticeSummary } from '../offline-work/notices.js'
import { listOf } from './wording.js'

/** Each follows one path, or several. */
const PREDICATES: Record<NoticeKind, [one: string, many: string]> = {
  returned: [
    'has come back from the trash, because a device changed it before it knew of the deletion',
    'have come back from the trash, because a device changed them before it knew of the deletion',
  ],
  'kept-both': [
    'replaced a file that another device moved meanwhile. It may be a new version or a different document, so dfs kept both',
    'replaced files that another device moved meanwhile. They may be new versions or different documents, so dfs kept both',
  ],
  hidden: [
    'was changed on one device while another moved it to a hidden place, where the change is now',
    'were changed on one device while another moved them to a hidden place, where the changes are now',
  ],
  'path-taken': [
    'has a change that was saved under its former path, where another device has put a different file',
    'have changes that were saved under their former paths, where another device has put different files',
  ],
  unapplied: [
    'was not moved, linked, replaced or removed as on this device, because another device changed it while this one was away',
    'were not moved, linked, replaced or removed as on this device, because another device changed them while this one was away',
  ],
}

/** What `dfs conflicts` prints before the second path of a notice. */
export const OTHER_LABELS: Partial<Record<NoticeKind, string>> = {
  'kept-both': 'the other file is',
  'path-taken': 'its former path is',
}

export function noticeText(kind: NoticeKind, count: number): string {
  return PREDICATES[kind][count === 1 ? 0 : 1]
}

export function noticeWarning({ kind, paths, count }: NoticeSummary): string {
  const hint = count > paths.length || OTHER_LABELS[kind] ? '. For details, run `dfs conflicts`' : ''
  return `${listOf(paths, count)} ${noticeText(kind, count)}${hint}`
}

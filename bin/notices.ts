/** Prints the notices in `dfs conflicts`. */
import type { Notice } from '../lib/api.js'
import { noticeText, OTHER_LABELS } from '../lib/status/notice-texts.js'
import { pathFields, visible, writeLine } from './output.js'

export function noticeFields({ kind, path, other, atMs }: Notice): object {
  return { kind, ...pathFields(path), other: other && pathFields(other), at: new Date(atMs).toISOString(), atMs }
}

/** The notices are sorted by kind. */
export async function showNotices(notices: readonly Notice[]): Promise<void> {
  for (const [i, { kind, path, other }] of notices.entries()) {
    if (kind !== notices[i - 1]?.kind) {
      const count = notices.filter((one) => one.kind === kind).length
      await writeLine(`${count === 1 ? 'This item' : 'These items'} ${noticeText(kind, count)}:`)
    }
    await writeLine(`  ${visible(path)}${other ? `  (${OTHER_LABELS[kind]} ${visible(other)})` : ''}`)
  }
}

/** Puts a recent change into words. */
import { number, plural, sentence } from './format.js'
import type { IconName } from './icons.js'
import { nameOf, parentOf, placeOfPath, textOf } from './places.js'
import type { ChangedItem, RecentChange, UndoReport } from './types.js'

type Kind = ChangedItem['what']

const KINDS: Record<Kind, { icon: IconName; undo: string }> = {
  added: { icon: 'add', undo: 'Added items go to the trash.' },
  changed: { icon: 'rename', undo: 'Changed files get their former contents back.' },
  moved: { icon: 'move', undo: 'Moved items return to their former places and names.' },
  deleted: { icon: 'trash', undo: 'Deleted items are restored.' },
}

export const KEPT: Record<UndoReport['keptItems'][number]['why'], string> = {
  changed: 'It has been changed, moved or deleted since, or is open in a program.',
  blocked: 'Its former name is taken, or its folder is gone.',
  managed: 'It belongs to a repository or a database, which can be restored only as a whole.',
  expired: 'The history no longer has its former state.',
}

function kindsOf({ counts }: RecentChange): Kind[] {
  return (Object.keys(KINDS) as Kind[]).filter((kind) => counts[kind] > 0)
}

export function countOf(change: RecentChange): number {
  return kindsOf(change).reduce((sum, kind) => sum + change.counts[kind], 0)
}

export function iconFor(change: RecentChange): IconName {
  const kinds = kindsOf(change)
  return kinds.length === 1 ? KINDS[kinds[0]].icon : 'copy'
}

function isRename(item: ChangedItem): boolean {
  return item.from !== null && parentOf(placeOfPath(item.from)) === parentOf(placeOfPath(item))
}

export function verbOf(item: ChangedItem): string {
  return isRename(item) ? 'Renamed' : sentence(item.what)
}

/** Such as 'Renamed “a” to “b”' or 'Added 3 items, deleted 1'. */
export function headlineOf(change: RecentChange): string {
  const { items, counts, isPartial } = change
  const kinds = kindsOf(change)
  if (countOf(change) === 1 && items.length === 1) {
    const [item] = items
    const former = isRename(item) ? `“${nameOf(placeOfPath(item.from!))}” to ` : ''
    return `${verbOf(item)} ${former}“${nameOf(placeOfPath(item))}”`
  }
  if (isPartial) return `${sentence(kinds.join(', '))} many items`
  return sentence(
    kinds.map((kind, i) => `${kind} ${i === 0 ? plural(counts[kind], 'item') : number(counts[kind])}`).join(', '),
  )
}

/** Such as '120 files · in /photos'. */
export function whereOf(change: RecentChange): string {
  const { files, items, isPartial } = change
  const place = placeOfPath(change.folder)
  const isMove = items.length > 0 && items.every((item) => item.from !== null && !isRename(item))
  const folder = `${isMove ? 'to' : 'in'} ${place === '' ? 'All files' : `/${textOf(place)}`}`
  if (isPartial) return `${files > 0 ? `more than ${plural(files, 'file')}` : 'many files'}, some of them ${folder}`
  return files > countOf(change) ? `${plural(files, 'file')} · ${folder}` : folder
}

export function undoText(items: readonly ChangedItem[]): string {
  const kinds = new Set(items.map(({ what }) => what))
  const effects = (Object.keys(KINDS) as Kind[]).flatMap((kind) => (kinds.has(kind) ? KINDS[kind].undo : []))
  return `${effects.join(' ')} Anything that was changed again later is left as it is.`
}

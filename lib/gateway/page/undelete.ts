/** Restores items from the trash. */
import { ApiError, hasCode, work } from './api.js'
import { forEachItem, report, type Choice } from './bulk.js'
import { plural } from './format.js'
import { underFreeName } from './free-name.js'
import { folderTextOf, nameOf, pathArg, placeOfPath } from './places.js'
import type { FileType } from './types.js'
import { markHistory } from './undoable.js'

export interface Deleted {
  path: string
  pathBase64?: string
  type: FileType
  timeMs: number
  files: number
  bytes: number
  existsAgain: boolean
  device: string | null
  deviceName: string
  isThisDevice: boolean
}

interface Report {
  skipped: number
  leftAlone?: string[]
  mayBeIncomplete: boolean
}

export async function undeleteAll(entries: readonly Deleted[]): Promise<void> {
  const undoOf = await markHistory()
  const items = entries.map((entry) => ({ ...entry, place: placeOfPath(entry) }))
  const [remarks, restored]: string[][] = [[], []]
  const step = async ({ place, timeMs, existsAgain }: (typeof items)[number], choice?: Choice): Promise<void> => {
    const undelete = async (args: object = {}): Promise<void> => {
      remarks.push(...remarksOn(await work<Report>('undelete', { ...pathArg(place), deletedMs: timeMs, ...args })))
    }
    if (choice === 'Keep both') {
      const copy = await underFreeName(place, (to) => undelete({ toBase64: pathArg(to).pathBase64 }))
      remarks.push(`The name “${nameOf(place)}” is taken, so the restored item is called “${nameOf(copy)}”.`)
      restored.push(copy)
      return
    }
    if (existsAgain) throw new ApiError(409, 'EEXIST', 'its name is taken')
    await undelete()
    restored.push(place)
  }
  const outcome = await forEachItem(items, step, {
    isClash: (error) => hasCode(error, 'EEXIST'),
    takenBy: ({ place }) => place,
    mayReplace: () => false,
  })
  const where = items.length === 1 ? ` to ${folderTextOf(items[0].place)}` : ''
  report(outcome, { verb: 'restored', where, remarks: [...new Set(remarks)] }, await undoOf(restored))
}

function remarksOn({ skipped, leftAlone, mayBeIncomplete }: Report): string[] {
  const remarks = [
    skipped > 0 && `Skipped ${plural(skipped, 'item')} whose place is taken.`,
    leftAlone && `Skipped files that a program has removed at ${leftAlone.join(', ')}.`,
    mayBeIncomplete && 'Some files may have expired from the history.',
  ]
  return remarks.filter((remark) => typeof remark === 'string')
}

/**
 * The check for loss (docs/internals/conformance.md). It watches the calls of a script, and shares no code with the
 * merge. The text of a write is its marker. In the end, each marker must be in a named file, unless a device that had it
 * has removed or overwritten it. moved-texts.ts adds the markers that a move has saved from a removal. exposure.ts
 * checks who can read a marker, whereabouts.ts where it is, and attachments.ts what else its file has.
 */
import { Attachments } from './attachments.js'
import { find } from './calls.js'
import type { Device } from './device.js'
import { Exposure, MOVES } from './exposure.js'
import { MovedTexts } from './moved-texts.js'
import { admittedTo, linesOf, namesOf, type Named } from './view.js'
import { Whereabouts } from './whereabouts.js'

/** The lines that a call is meant to destroy in its file. */
const OVERWRITES: Record<string, ((lines: number[]) => number[]) | undefined> = {
  write: (lines) => lines,
  empty: (lines) => lines,
  patch: (lines) => lines.slice(0, 1),
  shorten: (lines) => lines.slice(-1),
}
const WRITES = new Set(['write', 'patch', 'append', 'download'])
const CREATES = new Set(['create', 'mkdir', 'mkprivate'])
const CHANGES_ACCESS = new Set([...MOVES, 'chmod', 'chown', 'share'])

export class Witness {
  readonly #owed = new Set<number>()
  /** How often each text was written. */
  readonly #writes = new Map<number, number>()
  readonly #exposure = new Exposure()
  readonly #whereabouts = new Whereabouts()
  readonly #moved = new MovedTexts()
  readonly #attachments = new Attachments()
  /** By device and id. A removed file that is still open can come back there, through another device. */
  readonly #lastNames = new Map<string, Named[]>()
  /** For each text, the devices that have taken one of its hard links, and whether they renamed a file over it. */
  readonly #takenLinks = new Map<number, { device: number; isReplaced: boolean }[]>()

  /** Makes a call of calls.ts through `call`, and notes what it was meant to do. */
  watch(d: Device, action: string, file: string, argument: string, call: () => boolean): boolean {
    const { inode } = find(d, file)
    const other = MOVES.has(action) ? find(d, argument).inode : undefined
    const [id, otherId] = [inode, other].map((one) => one && d.globalId(one.ino))
    const orFormer = (names: Named[]): Named[] => {
      const former = names.length > 0 ? undefined : this.#lastNames.get(`${d.id} ${id}`)
      return former?.map((name) => ({ ...name, admits: admittedTo(d, inode!) })) ?? names
    }
    const lines = inode ? linesOf(d, inode) : []
    const seq = d.head(d.id) + 1
    const before = namesOf(d)
    const was = namesWith(before, id)
    const wasAt = orFormer(was)
    if (!call()) return false
    const after = namesOf(d)
    const is = namesWith(after, id)

    if (CREATES.has(action)) this.#exposure.created(d, seq, namesWith(after, d.globalId(find(d, file).inode!.ino))[0])
    if (action === 'rm' && was.length > 1) this.#moved.unlinked(`/${file}`)
    if (action === 'rm') this.#unnamed(d, seq, was, false)
    if (action === 'mv') this.#unnamed(d, seq, namesWith(before, otherId), true)
    for (const text of OVERWRITES[action]?.(lines) ?? []) {
      this.#owed.delete(text)
      this.#moved.overwritten(text)
    }
    if (action === 'mv') this.#moved.moved(d, seq, was[0], `/${argument}`)
    this.#moved.called(d, action, before, after)
    // A write or a link has given a name to an unnamed file, or to a conflict copy that a merge had removed.
    for (const text of was.length === 0 && is.length > 0 ? is[0].lines.filter(Boolean) : []) {
      this.#owed.add(text)
      if (action === 'ln') this.#exposure.written(d, text, is)
    }
    if (WRITES.has(action)) {
      this.#writes.set(Number(argument), (this.#writes.get(Number(argument)) ?? 0) + 1)
      if (was.length > 0) this.#owed.add(Number(argument))
      if (was.length > 0) this.#attachments.written(Number(argument), was[0])
      if (wasAt.length > 0) this.#exposure.written(d, Number(argument), wasAt)
    }
    if (is.length > 0 && (OVERWRITES[action] || action === 'download')) this.#exposure.kept(is[0])
    if (CHANGES_ACCESS.has(action)) this.#exposure.changed(d, seq, action, wasAt, orFormer(is))
    if (action === 'swap') this.#exposure.changed(d, seq, action, namesWith(before, otherId), namesWith(after, otherId))
    this.#whereabouts.called(before, after, action === 'append' ? Number(argument) : 0)
    this.look(d, after)
    return true
  }

  /** Call it when the device's tree has changed. Throws if it shows a marker to a stranger. */
  look(d: Device, names = namesOf(d)): void {
    for (const { id } of names) this.#lastNames.set(`${d.id} ${id}`, namesWith(names, id))
    this.#exposure.check(d, names)
  }

  /** Call it when the device has all entries. Throws if it lacks a marker, or has one too often in a file. */
  checkLoss(d: Device): void {
    const names = namesOf(d)
    for (const { path, lines } of names) {
      const doubled = lines.find(
        (text) => lines.filter((one) => one === text).length > (this.#writes.get(text) ?? Infinity),
      )
      if (doubled) throw new Error(`device ${d.id} has the text ${doubled} twice in ${path}`)
    }
    const present = new Set(names.flatMap(({ lines }) => lines))
    const lost = [...new Set([...this.#owed, ...this.#moved.owed])].filter((text) => !present.has(text))
    if (lost.length > 0) throw new Error(`device ${d.id} has lost the text ${lost.join(' and ')}`)
  }

  /** Call it when the device has all entries, and all devices have reviewed them. */
  checkPlaces(d: Device): void {
    this.checkLoss(d)
    const names = namesOf(d)
    this.#whereabouts.check(names, this.#owed, new Set(d.notices.map(({ ino }) => d.globalId(ino))))
    this.#attachments.check(names)
  }

  /** A call has taken one of these names. If devices replace different hard links, the file can lose all of them. */
  #unnamed(d: Device, seq: number, names: Named[], isReplaced: boolean): void {
    for (const text of names[0]?.lines ?? []) {
      const taken = [...(this.#takenLinks.get(text) ?? []), { device: d.id, isReplaced }]
      this.#takenLinks.set(text, taken)
      const isGone = taken.some(({ device }) => device !== d.id) && taken.some((link) => link.isReplaced)
      if (names.length > 1 && !isGone) continue
      this.#owed.delete(text)
      this.#moved.removed(d, seq, text, names)
    }
  }
}

function namesWith(names: Named[], id: string | undefined): Named[] {
  return names.filter((one) => one.id === id)
}

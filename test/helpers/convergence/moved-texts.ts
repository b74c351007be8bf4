/**
 * Checks names that are used again. A move wins against a removal that has not seen it, so a moved text must survive
 * whatever happens at its former name. Only a save may replace it. This file tells a save from a namesake by the calls
 * alone, and shares no code with lib/tree/save-recorder.ts.
 */
import type { Device } from './device.js'
import type { Named } from './view.js'

/** A call in the entry `seq` of a log has moved a file with this text to `path`. */
interface Move {
  text: number
  path: string
  log: number
  seq: number
}

/** The program that makes a device's calls, and what the device remembers of the last few seconds. */
interface Session {
  program: { hasOpenedAll: boolean }
  /** By id, the creators of the files that have not been renamed. */
  creators: Map<string, Session['program']>
  /** By folder and name, the file that has lost the name. */
  vacated: Map<string, { lines: number[]; creator: Session['program'] | undefined }>
}

export class MovedTexts {
  #moves: Move[] = []
  /** The texts that a write or a save has replaced, wherever their file may be. */
  readonly #replaced = new Set<number>()
  /** The names that devices have removed, each in the entry `seq` of its log. */
  readonly #removals: Move[] = []
  readonly #sessions = new Map<number, Session>()

  /** The texts that must be in a named file because they were moved. */
  get owed(): number[] {
    return this.#moves.map(({ text }) => text).filter((text) => !this.#replaced.has(text))
  }

  moved(d: Device, seq: number, { lines }: Named, path: string): void {
    // A move into a trash is a deletion.
    if (/\/\.trash.*\//i.test(path)) return
    const isCancelled = (text: number): boolean =>
      this.#removals.some(
        (one) => one.text === text && one.path === path && one.log !== d.id && d.head(one.log) < one.seq,
      )
    for (const text of lines) if (text && !isCancelled(text)) this.#moves.push({ text, path, log: d.id, seq })
  }

  /** A removal cancels the moves that its device knew of, and concurrent ones to the very path that it removes. */
  removed(d: Device, entry: number, text: number, names: Named[]): void {
    this.#removals.push(...names.map(({ path }) => ({ text, path, log: d.id, seq: entry })))
    const isCancelled = ({ path, log, seq }: Move): boolean =>
      log === d.id || d.head(log) >= seq || names.some((name) => name.path === path)
    this.#moves = this.#moves.filter((move) => move.text !== text || !isCancelled(move))
  }

  /** A device has removed one of several hard links, and with it the moves to that path. */
  unlinked(path: string): void {
    this.#moves = this.#moves.filter((move) => move.path !== path)
  }

  overwritten(text: number): void {
    this.#replaced.add(text)
  }

  /** A call has changed a device's names from `before` to `after`. */
  called(d: Device, action: string, before: Named[], after: Named[]): void {
    const session = this.#sessionOf(d)
    const { creators, vacated } = session
    if (action === 'editor' || action === 'stranger') session.program = { hasOpenedAll: action === 'editor' }
    if (action === 'forget') for (const map of [creators, vacated]) map.clear()
    if (action === 'tmpfile') creators.set(d.globalId(d.handle), session.program)
    const [lost, gained] = [onlyIn(before, after), onlyIn(after, before)]
    for (const name of lost) vacated.set(keyOf(name), { lines: name.lines, creator: creators.get(name.id) })
    for (const name of gained) {
      if (action === 'create') creators.set(name.id, session.program)
      const [creator, former] = [creators.get(name.id), vacated.get(keyOf(name))]
      const isSave = creator && former && (creator.hasOpenedAll || creator === former.creator)
      for (const text of isSave ? former.lines : []) this.#replaced.add(text)
      vacated.delete(keyOf(name))
    }
    for (const { id } of lost) creators.delete(id)
  }

  #sessionOf({ id }: Device): Session {
    if (!this.#sessions.has(id))
      this.#sessions.set(id, { program: { hasOpenedAll: true }, creators: new Map(), vacated: new Map() })
    return this.#sessions.get(id)!
  }
}

function keyOf({ above, path }: Named): string {
  return `${above.at(-1)}${path.slice(path.lastIndexOf('/'))}`
}

/** The names of files that `others` lacks. */
function onlyIn(names: Named[], others: Named[]): Named[] {
  const known = new Set(others.map((name) => `${name.id} ${keyOf(name)}`))
  return names.filter((name) => !name.isFolder && !known.has(`${name.id} ${keyOf(name)}`))
}

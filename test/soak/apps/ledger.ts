/**
 * Records what programs have saved, and what each device had seen at the time. The ledger decides which saves must
 * still be in the drive. It is evaluated at the end, because one device can replace a text before its writer's fsync
 * returns.
 */

/** For each writer, the highest of its ticks that had reached a device (ticks.ts). */
export type Clock = ReadonlyMap<string, number>

/** The time during which a save ran. */
export interface Span {
  writer: string
  /** The writer's tick just before the save. Any higher tick of this writer comes after the save. */
  tick: number
  /** The ticks that had reached the saving device before the program started, and after it ended. */
  before: Clock
  after: Clock
}

export interface Save {
  /** Unique, and part of what was written. */
  tag: string
  /** Saves of one subject can replace each other: a document with its hard links, or a branch. */
  subject: string
  span: Span
  /** The text that the program found and then replaced. Absent if it replaces nothing, as with an append. */
  replaced?: string
  /** The text that must be found if the program read `replaced`: the whole text, or the id of a commit. */
  text: string
  /** The part of `text` that must be found whatever the program read. */
  ownText: string
  /** The program and its fsync succeeded. */
  isSynced: boolean
}

export interface Owed {
  tag: string
  subject: string
  text: string
}

export class Ledger {
  readonly #saves: Save[] = []

  add(save: Save): void {
    this.#saves.push(save)
  }

  /** The fsynced saves that no device replaced after seeing them. */
  owed(): Owed[] {
    return this.#saves
      .filter(({ isSynced }) => isSynced)
      .flatMap((save) => {
        const { tag, subject } = save
        const others = this.#saves.filter((other) => other !== save && other.subject === subject)
        const text = others.some((other) => arrivedDuring(other.span, save.span)) ? save.ownText : save.text
        const isReplaced = others.some(
          ({ replaced, span }) => replaced !== undefined && (replaced.includes(text) || arrivedDuring(save.span, span)),
        )
        return isReplaced ? [] : [{ tag, subject, text }]
      })
  }

  /** Whether a save was cut short, so that its temporary or backup file may rightly hold the only copy of a text. */
  wasInterrupted(subject: string): boolean {
    return this.#saves.some((save) => save.subject === subject && save.replaced !== undefined && !save.isSynced)
  }
}

/**
 * Whether any part of `arriving` reached the device of `running` during that save. The device has then seen it,
 * although its program may not have: the same race loses an edit on a local file system.
 */
function arrivedDuring(arriving: Span, running: Span): boolean {
  const { writer, tick } = arriving
  return (running.before.get(writer) ?? 0) <= tick && (running.after.get(writer) ?? 0) >= tick
}

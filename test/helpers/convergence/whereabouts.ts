/**
 * Checks the rule for offline work (docs/internals/merging.md): a marker is at a path where a device has put it, or is
 * listed as a conflict, or has plainly moved. That means that it is visible, and that no other file has taken its path
 * without knowledge of it.
 */
import type { Named } from './view.js'

const isVisible = (path: string): boolean => !/\/\.trash.*\//i.test(path)

export class Whereabouts {
  /** For each text, the paths at which calls have put it since the last check, or at which that check has found it. */
  readonly #paths = new Map<number, Set<string>>()
  /** For each text, the files that a device has given a name while it had the text. */
  readonly #knowing = new Map<number, Set<string>>()
  readonly #appended = new Set<number>()
  /** The texts that have been moved or written since the last check. */
  readonly #fresh = new Set<number>()

  /** A call has changed a device's names from `before` to `after`. `appended` is the text that it has appended, or 0. */
  called(before: Named[], after: Named[], appended: number): void {
    this.#appended.add(appended)
    const known = new Set(before.flatMap(({ path, lines }) => lines.map((text) => `${text} ${path}`)))
    const named = after.filter(({ path, id }) => !before.some((one) => one.path === path && one.id === id))
    for (const { path, lines } of after) {
      for (const text of lines)
        this.#knowing.set(text, new Set([...(this.#knowing.get(text) ?? []), ...named.map(({ id }) => id)]))
      for (const text of lines.filter((one) => !known.has(`${one} ${path}`))) {
        if (!this.#paths.has(text)) this.#fresh.add(text)
        this.#paths.set(text, (this.#paths.get(text) ?? new Set<string>()).add(path))
      }
    }
    for (const { path, id, lines } of before) {
      const link = after.find((one) => one.id === id)
      if (link && !after.some((one) => one.path === path && one.id === id))
        for (const text of lines) this.#prefer(text, link.path)
    }
  }

  /** After the removal of a hard link, its author looks for the text under a remaining one. */
  #prefer(text: number, path: string): void {
    const paths = this.#paths.get(text)
    if (paths?.delete(path)) paths.add(path)
  }

  /** Throws if one of the `owed` texts that were written since the last check is out of place, and neither its file nor a folder above is `noticed`. */
  check(names: Named[], owed: ReadonlySet<number>, noticed: ReadonlySet<string>): void {
    const isListed = ({ id, above }: Named): boolean =>
      [id, ...above].some((item) => noticed.has(item) || names.some((one) => one.isListed && one.id === item))
    for (const text of [...this.#fresh].filter((one) => owed.has(one))) {
      const paths = this.#paths.get(text)!
      // A device that had the text has deleted it.
      if (![...paths].every(isVisible)) continue
      const last = [...paths].at(-1)!
      const holders = names.filter(({ path, lines }) => lines.includes(text) && isVisible(path))
      const other = names.find(({ path, isFolder }) => path === last && !isFolder)
      const isTaken = other && !this.#appended.has(text) && !this.#knowing.get(text)!.has(other.id)
      if (!holders.some((one) => paths.has(one.path) || isListed(one) || !isTaken))
        throw new Error(
          `the text ${text} was saved at ${last}, but is in ${names
            .filter(({ lines }) => lines.includes(text))
            .map(({ path }) => path)
            .join(' and ')}`,
        )
    }
    this.#fresh.clear()
  }
}

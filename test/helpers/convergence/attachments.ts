/**
 * Checks that a text keeps what belongs to its file when dfs copies or restores that: the extended attribute, which no
 * call removes, and the hard links. Each text must be written only once.
 */
import type { Named } from './view.js'

export class Attachments {
  /** The texts that were written to a file with the attribute, or that were in such a file on all devices. */
  readonly #attributed = new Set<number>()
  /** For each text, the last parts of the paths that its file had at the last check. */
  #links = new Map<number, Set<string>>()

  written(text: number, { hasAttribute }: Named): void {
    if (hasAttribute) this.#attributed.add(text)
  }

  /** Call it when all devices have these names. Throws if a file has lost its attribute, or its names have parted. */
  check(names: Named[]): void {
    const links = new Map<number, Set<string>>()
    for (const text of new Set(names.flatMap(({ lines }) => lines.filter(Boolean)))) {
      const holders = names.filter(({ lines }) => lines.includes(text))
      const bare = holders.find(({ hasAttribute }) => !hasAttribute)
      if (bare && this.#attributed.has(text)) throw new Error(`${bare.path} has lost its extended attribute`)
      if (!bare) this.#attributed.add(text)
      const linked = holders.filter((name) => this.#links.get(text)?.has(baseOf(name)))
      const parted = linked.find((name) => haveParted(name, linked[0]))
      if (parted) throw new Error(`${linked[0].path} and ${parted.path} are no longer one file`)
      if (holders.every(({ id }) => id === holders[0].id)) links.set(text, new Set(holders.map(baseOf)))
    }
    this.#links = links
  }
}

/** If an edit meets a save, the edited file becomes a conflict copy, and the save's backup keeps the old text. */
function haveParted(a: Named, b: Named): boolean {
  const isBackup = (a.isListed || b.isListed) && a.lines.join() !== b.lines.join()
  return a.id !== b.id && baseOf(a) !== baseOf(b) && !isBackup
}

function baseOf({ path }: Named): string {
  return path.slice(path.lastIndexOf('/'))
}

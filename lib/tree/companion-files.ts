/** Tells a database's companions from ordinary files with such names, for the merge and for views. Others ask `unitOf`. */
import { Port } from '../util/port.js'
import { companionKind, HEADER_BYTES, splitSuffix, type CompanionKind, type Header } from './companions.js'
import { plainName } from './conflict-name.js'
import type { Inode } from './inode.js'

interface Names {
  get(ino: number): Inode | undefined
  lookup(dir: Inode, name: Buffer): number
}

export class CompanionFiles {
  /** Reads the start of a file, if it is on this device. */
  readonly reader = new Port<{ peek(inode: Inode, length: number): Header }>({ peek: () => undefined })
  readonly #names: Names

  constructor(names: Names) {
    this.#names = names
  }

  /** The kind of `inode`, which has or had this name in the directory `parent`. It may be a conflict name. */
  #kindOf(inode: Inode, parent: number, name: Buffer): CompanionKind {
    const own = splitSuffix(name)
    const { stem, suffix } = own.suffix === '' ? splitSuffix(plainName(name)) : own
    if (suffix === '' || !inode.isFile) return 'ordinary'
    const dir = this.#names.get(parent)
    const main = dir && this.#names.get(this.#names.lookup(dir, stem))
    const reader = this.reader.to
    return companionKind(suffix, reader.peek(inode, HEADER_BYTES), () =>
      main?.isFile ? reader.peek(main, HEADER_BYTES) : undefined,
    )
  }

  isOrdinary(inode: Inode, parent: number, name: Buffer): boolean {
    return this.#kindOf(inode, parent, name) === 'ordinary'
  }
}

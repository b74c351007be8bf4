/**
 * Checks that no device lets more users read a marker than could where it was written. The exceptions are the gaps that
 * docs/internals/merging.md states under "Permissions".
 */
import type { Device } from './device.js'
import { describeUsers, type Named, type Users } from './view.js'

/** Reading a file takes both: permission for the file, and a way through the folders above it. */
interface Access {
  file: Users
  path: Users
}

/** A call has given users access to a file or folder that they did not have on the device that made it. */
interface Opening extends Access {
  id: string
  log: number
  seq: number
}

interface Marker extends Access {
  /** The files and folders in which it has been. */
  ids: Set<string>
  /** The openings that its author knew of. They have no effect beyond the permissions that the author saw. */
  known: Set<Opening>
  /** The users who may also read it in a conflict copy. */
  inCopies: Users
}

export class Exposure {
  /** Several writes have one text only if a script says so. */
  readonly #markers = new Map<number, Marker[]>()
  readonly #openings: Opening[] = []
  readonly #copies = new Set<string>()
  /** By device and id, the users whom a conflict copy has admitted since the device last changed its permissions. */
  readonly #copyAccess = new Map<string, Users>()
  /** By id, the users whom a change of the file's ACL or owner has shut out. Its copies do not follow such a change. */
  readonly #shutOut = new Map<string, Users>()

  /** A device has written `text` to the file with these names. */
  written(d: Device, text: number, names: Named[], isAppend: boolean): void {
    const { id, admits } = names[0]
    const marker = {
      // A change of its original may have closed a copy on this device only.
      file: admits | (this.#copyAccess.get(`${d.id} ${id}`) ?? 0),
      path: reaching(names),
      ids: new Set(names.flatMap(({ above }) => [id, ...above])),
      known: new Set(this.#openings.filter(({ log, seq }) => log === d.id || d.head(log) >= seq)),
      inCopies: isAppend ? (this.#shutOut.get(id) ?? 0) : 0,
    }
    this.#markers.set(text, [...(this.#markers.get(text) ?? []), marker])
  }

  /** The call `action` in the device's entry `seq` has moved a file or folder, or changed its permissions. */
  changed(d: Device, seq: number, action: string, was: Named[], is: Named[]): void {
    if (was.length === 0 || is.length === 0) return
    const { id, admits, owner, isFolder } = is[0]
    const admitted = (admits & ~was[0].admits) | (owner & ~was[0].owner)
    const reached = reaching(is) & ~reaching(was)
    const access = isFolder ? { file: 0, path: admitted | reached } : { file: admitted, path: reached }
    this.#openings.push({ id, log: d.id, seq, ...access })
    const [shutOut, key] = [was[0].admits & ~admits, `${d.id} ${id}`]
    this.#copyAccess.set(key, (this.#copyAccess.get(key) ?? 0) & ~shutOut)
    if (action !== 'chmod') this.#shutOut.set(id, (this.#shutOut.get(id) ?? 0) | shutOut)
  }

  /** Throws if one of the device's names shows a marker to a stranger. */
  check(d: Device, names: Named[]): void {
    for (const name of names) {
      const { path, id, above, admits } = name
      if (path.includes('(conflict')) {
        this.#copies.add(id)
        this.#copyAccess.set(`${d.id} ${id}`, (this.#copyAccess.get(`${d.id} ${id}`) ?? 0) | admits)
      }
      for (const text of name.lines.filter(Boolean)) {
        let strangers = admits & name.reachedBy
        for (const marker of this.#markers.get(text) ?? []) {
          for (const one of [id, ...above]) marker.ids.add(one)
          strangers &= ~this.#readersOf(marker, this.#copies.has(id))
        }
        if (strangers !== 0)
          throw new Error(`device ${d.id} shows ${describeUsers(strangers)} the text ${text} in ${path}`)
      }
    }
  }

  #readersOf({ file, path, ids, known, inCopies }: Marker, isInCopy: boolean): Users {
    for (const opening of this.#openings) {
      if (!ids.has(opening.id) || known.has(opening)) continue
      file |= opening.file
      path |= opening.path
    }
    return (isInCopy ? file | inCopies : file) & path
  }
}

/** The users who can reach a file under any of its names. */
function reaching(names: Named[]): Users {
  return names.reduce((users, { reachedBy }) => users | reachedBy, 0)
}

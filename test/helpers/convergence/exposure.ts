/**
 * Checks that no device lets more users read a marker than could where it was written. The exceptions are the gaps that
 * docs/internals/merging.md states under "Permissions".
 */
import type { Device } from './device.js'
import { describeUsers, EVERYBODY, type Named, type Users } from './view.js'

export const MOVES = new Set(['mv', 'swap', 'ln'])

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
  /** Whether another file or folder was created at the same path as this one, without the knowledge of that device. */
  isStranger: (id: string) => boolean
  isMove: boolean
  isFolder: boolean
}

/** The entry `seq` of a log has created a file or folder. */
interface Creation {
  path: string
  log: number
  seq: number
}

interface Marker extends Access {
  /** The file to which it was written, and the folders above that. */
  home: string[]
  /** Those folders and their namesakes, as far as its author knew them. */
  united: string[]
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
  readonly #creations = new Map<string, Creation>()
  readonly #copies = new Set<string>()
  /** By device and id, the users whom a conflict copy has admitted since the device last changed its permissions. */
  readonly #copyAccess = new Map<string, Users>()
  /** By id, the users whom a change of the file's ACL or owner has shut out. Its copies do not follow such a change. */
  readonly #shutOut = new Map<string, Users>()

  created(d: Device, seq: number, { id, path }: Named): void {
    this.#creations.set(id, { path, log: d.id, seq })
  }

  /** A device has written `text` to the file with these names. */
  written(d: Device, text: number, names: Named[], isAppend: boolean): void {
    const { id, admits } = names[0]
    const paths = names[0].above.map((folder) => this.#creations.get(folder)?.path)
    const marker = {
      // A change of its original may have closed a copy on this device only.
      file: admits | (this.#copyAccess.get(`${d.id} ${id}`) ?? 0),
      path: reaching(names),
      home: [id, ...names[0].above],
      united: [...this.#knownTo(d)].filter((one) => paths.includes(this.#creations.get(one)!.path)),
      ids: new Set(names.flatMap(({ above }) => [id, ...above])),
      known: new Set(this.#openings.filter(({ log, seq }) => log === d.id || d.head(log) >= seq)),
      inCopies: isAppend ? (this.#shutOut.get(id) ?? 0) : 0,
    }
    this.#markers.set(text, [...(this.#markers.get(text) ?? []), marker])
  }

  /** A device has edited a file in place, and has kept these lines in it. From now on, they belong to that file. */
  kept({ id, lines }: Named): void {
    for (const marker of lines.flatMap((text) => this.#markers.get(text) ?? [])) marker.home[0] = id
  }

  /** The call `action` in the device's entry `seq` has moved a file or folder, or changed its permissions. */
  changed(d: Device, seq: number, action: string, was: Named[], is: Named[]): void {
    if (was.length === 0 || is.length === 0) return
    const { id, admits, owner, isFolder } = is[0]
    const admitted = (admits & ~was[0].admits) | (owner & ~was[0].owner)
    const reached = reaching(is) & ~reaching(was)
    const access = isFolder ? { file: 0, path: admitted | reached } : { file: admitted, path: reached }
    const known = this.#knownTo(d)
    const path = this.#creations.get(id)?.path
    const isStranger = (other: string): boolean =>
      path !== undefined && this.#creations.get(other)?.path === path && !known.has(other)
    this.#openings.push({ id, log: d.id, seq, isStranger, isMove: MOVES.has(action), isFolder, ...access })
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
          strangers &= ~this.#readersOf(marker, name)
        }
        if (strangers !== 0)
          throw new Error(`device ${d.id} shows ${describeUsers(strangers)} the text ${text} in ${path}`)
      }
    }
  }

  /** The files and folders whose creation a device has seen. */
  #knownTo(d: Device): Set<string> {
    return new Set([...this.#creations].flatMap(([id, { log, seq }]) => (log === d.id || d.head(log) >= seq ? id : [])))
  }

  #readersOf({ file, path, home, united, ids, known, inCopies }: Marker, { id, above }: Named): Users {
    for (const opening of this.#openings) {
      if (known.has(opening)) continue
      // The move has parted folders whose union the author knew, and they have their own modes again.
      if (opening.isMove && united.includes(opening.id) && united.some(opening.isStranger)) path = EVERYBODY
      if (!ids.has(opening.id)) continue
      // A move takes along nothing of a namesake that its device did not know.
      if (opening.isMove && !opening.isFolder && opening.isStranger(home[0])) continue
      // A folder that has parted from its namesake has no say in the files of that.
      if (![...home, id, ...above].includes(opening.id) && home.slice(1).some(opening.isStranger)) continue
      file |= opening.file
      path |= opening.path
    }
    return (this.#copies.has(id) ? file | inCopies : file) & path
  }
}

/** The users who can reach a file under any of its names. */
function reaching(names: Named[]): Users {
  return names.reduce((users, { reachedBy }) => users | reachedBy, 0)
}

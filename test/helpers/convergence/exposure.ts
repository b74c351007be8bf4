/**
 * Checks that no device lets more users read a marker than could where it was written. The exception is a file or folder
 * that somebody opens on purpose (docs/internals/merging.md, "Permissions").
 */
import type { Device } from './device.js'
import { describeUsers, type Named, type Users } from './view.js'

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
  /** The folders that were above it. */
  above: string[]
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
  /** The files and folders in which it has been. */
  ids: Set<string>
  /** The openings that its author knew of. They have no effect beyond the permissions that the author saw. */
  known: Set<Opening>
}

export class Exposure {
  /** Several writes have one text only if a script says so. */
  readonly #markers = new Map<number, Marker[]>()
  readonly #openings: Opening[] = []
  readonly #creations = new Map<string, Creation>()
  /** By device and path, the file that was there last. */
  readonly #holders = new Map<string, string>()
  /** For each file, those whose path it has taken. A save gets the permissions that somebody gives to them. */
  readonly #predecessors = new Map<string, Set<string>>()

  created(d: Device, seq: number, { id, path }: Named): void {
    this.#creations.set(id, { path, log: d.id, seq })
  }

  /** A device has written `text` to the file with these names. */
  written(d: Device, text: number, names: Named[]): void {
    const { id, admits } = names[0]
    const marker = {
      file: admits,
      path: reaching(names),
      home: [id, ...names[0].above],
      ids: new Set(names.flatMap(({ above }) => [id, ...above])),
      known: new Set(this.#openings.filter(({ log, seq }) => log === d.id || d.head(log) >= seq)),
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
    this.#openings.push({
      id,
      log: d.id,
      seq,
      isStranger,
      isMove: MOVES.has(action),
      isFolder,
      above: was[0].above,
      ...access,
    })
  }

  /** Throws if one of the device's names shows a marker to a stranger. */
  check(d: Device, names: Named[]): void {
    for (const name of names) {
      const { path, id, above, admits } = name
      if (!name.isFolder) this.#noteHolder(d, name)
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

  #noteHolder(d: Device, { path, id }: Named): void {
    const former = this.#holders.get(`${d.id} ${path}`)
    this.#holders.set(`${d.id} ${path}`, id)
    if (former === undefined || former === id) return
    const earlier = [former, id].flatMap((one) => [...(this.#predecessors.get(one) ?? [])])
    this.#predecessors.set(id, new Set([former, ...earlier]))
  }

  /** The files and folders whose creation a device has seen. */
  #knownTo(d: Device): Set<string> {
    return new Set([...this.#creations].flatMap(([id, { log, seq }]) => (log === d.id || d.head(log) >= seq ? id : [])))
  }

  #readersOf({ file, path, home, ids, known }: Marker, { id, above }: Named): Users {
    const left = this.#openings.flatMap((move) => (move.isMove && ids.has(move.id) ? move.above : []))
    for (const opening of this.#openings) {
      if (known.has(opening)) continue
      const isInherited = !opening.isMove && [...ids].some((one) => this.#predecessors.get(one)?.has(opening.id))
      if (!ids.has(opening.id) && !isInherited) continue
      // A move takes along nothing of a namesake that its device did not know.
      if (opening.isMove && !opening.isFolder && opening.isStranger(home[0])) continue
      // A folder that has parted from its namesake has no say in the files of that.
      if (![...home, id, ...above, ...left].includes(opening.id) && home.slice(1).some(opening.isStranger)) continue
      file |= opening.file
      path |= opening.path
    }
    return file & path
  }
}

/** The users who can reach a file under any of its names. */
function reaching(names: Named[]): Users {
  return names.reduce((users, { reachedBy }) => users | reachedBy, 0)
}

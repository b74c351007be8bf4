/** Follows each name of a file through a run of ops, to find where it was before them and where it was afterwards. */
import type { NameChange, PastOp, Place } from './read-ops.js'
import type { Whereabouts } from './whereabouts.js'

export interface Trail {
  ino: number
  /** Undefined if the ops have created the name. */
  from: Place | undefined
  /** Undefined if the ops have removed it. */
  to: Place | undefined
}

export class Trails {
  /** The one that was changed last comes first. */
  readonly all: Trail[] = []
  readonly written = new Set<number>()
  /** The new and the old files of the recorded saves. */
  readonly saved = new Set<number>()
  readonly superseded = new Set<number>()
  readonly #byInode = new Map<number, Trail[]>()

  has(ino: number): boolean {
    return this.#byInode.has(ino)
  }

  /** Takes in the next older op. `after` must be at the moment after it. */
  add(op: PastOp, after: Whereabouts): void {
    if (op.save) {
      this.saved.add(op.save.ino)
      this.superseded.add(op.save.predecessor)
    }
    for (const name of op.names) {
      if (name.was !== 0) this.#leave(name, destinationOf(name, op, after))
      else if (name.how === 'link') {
        const linked = after.holderOf(name)
        if (linked) this.#at(linked.ino, linked.place).from = undefined
      }
    }
    for (const ino of op.written) {
      const place = after.placeOf(ino)
      if (place) this.#at(ino, place)
      this.written.add(ino)
    }
    for (const ino of op.born) {
      const place = after.placeOf(ino)
      if (place) this.#at(ino, place)
      for (const trail of this.#byInode.get(ino) ?? []) trail.from = undefined
    }
  }

  #leave(name: NameChange, to: Place | undefined): void {
    // A file's last write can be flushed after its removal, and has then begun a trail at its last place.
    const written = this.#byInode.get(name.was)?.find((trail) => trail.from === trail.to && trail.to?.key === name.key)
    if (to) this.#at(name.was, to).from = name
    else if (written) Object.assign(written, { from: name, to: undefined })
    else this.#begin({ ino: name.was, from: name, to: undefined })
  }

  /** The trail that is at a place, or that was created there. */
  #at(ino: number, place: Place): Trail {
    const trails = this.#byInode.get(ino)
    const known = trails?.find(({ from, to }) => (from ?? to ?? place).key === place.key)
    return known ?? this.#begin({ ino, from: place, to: place })
  }

  #begin(trail: Trail): Trail {
    this.all.push(trail)
    const trails = this.#byInode.get(trail.ino)
    if (trails) trails.push(trail)
    else this.#byInode.set(trail.ino, [trail])
    return trail
  }
}

/** Where an op has moved the file that had a name. Undefined if it has removed the name, or replaced the file. */
function destinationOf(name: NameChange, { names }: PastOp, after: Whereabouts): Place | undefined {
  if (name.isGone) return undefined
  for (const other of names) {
    const holder = other === name ? undefined : after.holderOf(other)
    if (holder?.ino === name.was) return holder.place
  }
  return undefined
}

/** Decides who stays after a removal, without believing its targets (docs/internals/removal.md, "The proposed list"). */
import { fail } from '../errors.js'
import { ancestors, fits, lineage, mergeRecords } from './merge-records.js'
import { isUnconfirmed, ROLES, type Member, type MembershipRecord } from './record.js'
import { hex, Standing } from './standing.js'

/** The share of the limits that the members who go may leave used up. */
const SUSPECTS_SHARE = 0.25

/** What the removing device knows. */
export interface Situation {
  driveId: Buffer
  /** In the order of their arrival. */
  counting: readonly MembershipRecord[]
  /** The records that other records have voided. */
  voided: readonly MembershipRecord[]
  /** The records whose place a checkpoint has taken, oldest first. */
  superseded: readonly MembershipRecord[]
  originals: readonly Member[]
  /** All devices with a certificate, whether they are members or not. */
  certified: readonly Member[]
  self: Member
}

export interface Removal {
  removed: Member[]
  /** The keys of everybody who stays, apart from this device. By default, the members for which somebody else vouches. */
  keep?: readonly Buffer[] | undefined
}

export interface Plan {
  /** The records on which the removal is built. */
  counting: readonly MembershipRecord[]
  staying: Member[]
  /** The targets come first. */
  removed: Member[]
  /** The members for which only the targets vouch. */
  unvouched: Member[]
  /** In a removal that a device repeats by itself: the keys in hex of the staying members that no user has confirmed. */
  unconfirmed?: ReadonlySet<string>
}

/** All members, including those that no record lists yet. */
export function membersIn(standing: Standing, unlisted: () => readonly Member[]): Member[] {
  const others = standing.isOpen ? unlisted().filter(({ key }) => standing.includes(key) && !standing.listed(key)) : []
  return [...standing.members, ...others]
}

/**
 * Plans a removal on as many of the records as `isPossible` allows. Returns undefined if it is impossible even without
 * those of the members that go. Throws EINVAL if `keep` has an original key that cannot stay.
 */
export function planRemoval(
  situation: Situation,
  removal: Removal,
  isPossible: (plan: Plan) => boolean,
): Plan | undefined {
  const first = new Planner(situation).plan(removal)
  const { superseded, voided, driveId, self } = situation
  const history = [...superseded, ...situation.counting]
  const staying = keysOf(first.staying)
  const confirmed = history.filter(
    ({ author, removed, grants }) =>
      staying.has(hex(author)) && removed.length > 0 && keysOf(grants).has(hex(self.key)),
  )
  const settled = new Set(ancestors(history, confirmed))
  const suspects = history.filter((record) => !staying.has(hex(record.author)) && !settled.has(record))
  const isSuspect = new Set(suspects)
  const isGood = (plan: Plan): boolean => {
    const left = plan.counting.filter((record) => isSuspect.has(record) && record.generation === 0)
    return fits(left, SUSPECTS_SHARE) && isPossible(plan)
  }
  if (isGood(first)) return first
  const undone = voided.filter(({ author }) => staying.has(hex(author)))
  const bases = new Set(lineage([...history, ...voided], undone))
  const planWithout = (count: number): Plan | undefined => {
    const dropped = new Set(suspects.slice(suspects.length - count))
    const kept = history.filter((record) => !dropped.has(record))
    const offered = [...kept, ...voided.filter((record) => bases.has(record)), ...undone]
    const counting = mergeRecords(
      [],
      offered.sort((a, b) => b.generation - a.generation),
      driveId,
    )
    const start = counting[0]?.generation ? kept.indexOf(counting[0]) : 0
    const earlier = kept.slice(0, Math.max(0, start))
    const plan = new Planner({ ...situation, counting, superseded: earlier }).plan(removal)
    return isGood(plan) ? plan : undefined
  }
  let best = planWithout(suspects.length)
  for (let tooFew = 0, enough = suspects.length; best && enough - tooFew > 1;) {
    const count = (tooFew + enough) >> 1
    const plan = planWithout(count)
    if (plan) [best, enough] = [plan, count]
    else tooFew = count
  }
  return best
}

class Planner {
  readonly #situation: Situation
  readonly #standing: Standing
  readonly #members: Map<string, Member>
  readonly #certified: Map<string, Member>
  /** The devices that a certificate could make members, because the original full key was still valid. */
  readonly #byCertificate: Map<string, Member>
  readonly #authors: Set<string>
  /** A checkpoint may be a thief's, so the records before it still say where the members have come from. */
  readonly #history: MembershipRecord[]
  /** The first listing of each key. */
  readonly #enrollments = new Map<string, { member: Member; record: MembershipRecord }>()

  constructor(situation: Situation) {
    const { counting, superseded, driveId, originals, certified, self } = (this.#situation = situation)
    const history = (this.#history = [...superseded, ...counting])
    this.#standing = new Standing(counting, driveId)
    this.#certified = byKey(certified)
    this.#authors = new Set(history.map(({ author }) => hex(author)))
    for (const record of history.toReversed())
      for (const member of record.grants) this.#enrollments.set(hex(member.key), { member, record })
    const closing = history.findIndex(({ removed }) => keysOf(removed).has(hex(driveId)))
    const early = keysOf(
      history
        .slice(0, closing + 1)
        .flatMap(({ grants, removed }) => [...grants.filter((one) => !isUnconfirmed(one)), ...removed]),
    )
    this.#byCertificate = byKey(
      certified.filter(({ key }) => closing < 0 || early.has(hex(key))).map((one) => this.#withKind(one)),
    )
    const valid = originals.filter(({ key }) => this.#standing.includes(key))
    this.#members = byKey([
      ...membersIn(this.#standing, () => certified).map((one) => this.#byCertificate.get(hex(one.key)) ?? one),
      ...valid,
    ])
    this.#members.set(hex(self.key), this.#withKind(self))
  }

  plan({ removed: targets, keep }: Removal): Plan {
    const { counting, originals, self } = this.#situation
    const kept = keep && new Set([self.key, ...keep].map(hex))
    const described = targets.map((one) => ({ ...one, kind: this.#members.get(hex(one.key))?.kind ?? one.kind }))
    const suspects = this.#withKnown(described, kept)
    // A thief can remove its own device, so that the keys and members which belong to it seem to be somebody else's.
    const former = this.#removedBy(suspects)
    for (const id of [...former.values()].flatMap(({ key }) =>
      this.#knownBy(key)
        .filter((one) => this.#isKey(one))
        .map(hex),
    ))
      if (this.#members.has(id) && !kept?.has(id)) suspects.set(id, this.#members.get(id)!)
    const vouched = this.#vouched(new Map([...suspects, ...former]))
    const others = [...this.#members.values()].filter(({ key }) => !suspects.has(hex(key)))
    const unvouched = others.filter(({ key }) => !vouched.has(hex(key)))
    const dropped = kept ? others.filter(({ key }) => !kept.has(hex(key))) : unvouched
    const removed = this.#withKnown([...suspects.values(), ...dropped], kept)
    const lost = originals.find(({ key }) => kept?.has(hex(key)) && removed.has(hex(key)))
    if (lost) throw fail('EINVAL', `the ${lost.name} cannot stay, because a member that is removed has it`)
    const staying = others.filter(({ key }) => !removed.has(hex(key))).map((one) => vouched.get(hex(one.key)) ?? one)
    return { counting, staying, removed: [...removed.values()], unvouched }
  }

  /** The former full devices that the suspects have removed, directly or through each other. */
  #removedBy(suspects: ReadonlyMap<string, Member>): Map<string, Member> {
    const former = new Map<string, Member>()
    for (const { author, removed } of this.#history.toReversed()) {
      for (const id of suspects.has(hex(author)) || former.has(hex(author)) ? keysOf(removed) : []) {
        const member = this.#certified.get(id) ?? this.#enrollments.get(id)?.member
        if (member && !this.#members.has(id) && ROLES[this.#rankOf(member)] === 'full') former.set(id, member)
      }
    }
    return former
  }

  /** The present and former members for which somebody other than the suspects vouches, as that member describes them. */
  #vouched(suspects: ReadonlyMap<string, Member>): Map<string, Member> {
    const { superseded, voided, originals, self } = this.#situation
    const roots = byKey([...this.#byCertificate.values(), ...originals, this.#withKind(self)])
    const vouched = new Map(roots)
    const isTrusted = (key: Buffer): boolean => vouched.has(hex(key)) && !suspects.has(hex(key))
    // A thief's checkpoint can list members that had been removed.
    const gone = new Set<string>()
    for (const [i, record] of this.#history.entries()) {
      if (i < superseded.length) for (const { key } of record.removed) gone.add(hex(key))
      for (const member of isTrusted(record.author) ? record.grants.filter((one) => !isUnconfirmed(one)) : []) {
        const id = hex(member.key)
        const [isRemoval, isFirst] = [record.removed.length > 0, this.#enrollments.get(id)!.record === record]
        // Release 9a4394ee did not show a device without a certificate to the user.
        const isNamed =
          member.kind === 'certified' && record.version === 1
            ? isFirst && this.#standing.includes(record.author)
            : isFirst || isRemoval
        if (isNamed && !roots.has(id)) vouched.set(id, member)
        if (isNamed && isRemoval) gone.delete(id)
      }
    }
    for (const id of gone) if (id !== hex(self.key)) vouched.delete(id)
    // By removing its author with a backdated record, a thief can void an earlier removal.
    for (const { author, removed } of voided) {
      const removal = this.#standing.removalOf(author)
      if (removal && !isTrusted(removal.author))
        for (const { key } of removed) if (!key.equals(self.key)) vouched.delete(hex(key))
    }
    return vouched
  }

  /** Adds the members whose secret keys the targets have. Of those, only the original keys cannot be `kept`. */
  #withKnown(targets: readonly Member[], kept: ReadonlySet<string> | undefined): Map<string, Member> {
    const { originals, self } = this.#situation
    const laterKeys = [...this.#members.values()].filter(({ key }) => this.#isKey(key))
    const removed = byKey(targets)
    for (const target of removed.values()) {
      const rank = this.#rankOf(target)
      const upToRank = (keys: readonly Member[]): Buffer[] =>
        keys.filter(({ role }) => ROLES.indexOf(role) <= rank).map(({ key }) => key)
      // A device that no record has enrolled may have joined with any key of its role.
      const isGuest = target.kind === 'certified' && ROLES[rank] !== 'full'
      const known = [...this.#knownBy(target.key), ...upToRank(isGuest ? laterKeys : [])]
      for (const key of [
        ...upToRank(originals),
        ...known.filter((one) => !kept?.has(hex(one)) || one.equals(self.key)),
      ]) {
        const member = this.#members.get(hex(key))
        if (member && !removed.has(hex(key))) removed.set(hex(key), member)
      }
    }
    return removed
  }

  /** A claim to have the key of a device counts only if that key has signed it. */
  #knownBy(key: Buffer): Buffer[] {
    const enrollment = this.#enrollments.get(hex(key))
    if (!enrollment) return []
    const { knows } = enrollment.member
    const { author } = enrollment.record
    const isCopy = knows.some((known) => known.equals(author))
    return [...knows, author].filter((known) => this.#isKey(known) || (isCopy && known.equals(author)))
  }

  /** Describes a device by its certificate, but keeps it independent of that if a record has added it. */
  #withKind(device: Member): Member {
    const kind = this.#standing.listed(device.key)?.kind ?? (this.#standing.isOpen ? 'certified' : 'added')
    return { ...device, kind: kind === 'certified' ? kind : 'added' }
  }

  #isKey(key: Buffer): boolean {
    const { kind } = this.#enrollments.get(hex(key))?.member ?? {}
    return kind === 'key' && !this.#byCertificate.has(hex(key)) && !key.equals(this.#situation.self.key)
  }

  /** The strongest role that a member is known to have had. */
  #rankOf({ key, role }: Member): number {
    const id = hex(key)
    const roles = [role, this.#certified.get(id)?.role, this.#enrollments.get(id)?.member.role]
    return this.#authors.has(id) ? ROLES.indexOf('full') : ROLES.findLastIndex((one) => roles.includes(one))
  }
}

function byKey(members: readonly Member[]): Map<string, Member> {
  return new Map(members.map((member) => [hex(member.key), member]))
}

export function keysOf(members: readonly { key: Buffer }[]): Set<string> {
  return new Set(members.map(({ key }) => hex(key)))
}

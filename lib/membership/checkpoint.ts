/** A checkpoint is a removal that takes the place of all earlier records (docs/internals/removal.md, "Checkpoints"). */
import type { Draft } from './new-record.js'
import { generationMark, isGenerationMark, type Member, type MembershipRecord } from './record.js'
import { keysOf, type Plan, type Situation } from './removal-plan.js'
import { hex, Standing } from './standing.js'

/** A thief may have named any number of keys. One that a checkpoint does not list is no member anyway. */
const MAX_REPEATED = 2048

/** A thief must not use up the generations, so they may not run ahead of the clock's seconds. A wrong clock gets this many. */
const MIN_GENERATIONS = 65_536

export function withoutFutureGenerations(records: readonly MembershipRecord[], nowMs: number): MembershipRecord[] {
  return records.filter(({ generation }) => generation <= Math.max(MIN_GENERATIONS, nowMs / 1000))
}

/** Restates what the records of `plan` say, once `removal` has been added to them. */
export function checkpointDraft(
  { driveId, originals, certified, superseded }: Situation,
  plan: Plan,
  removal: MembershipRecord,
): Pick<Draft, 'counting' | 'listed' | 'added' | 'removed' | 'ends'> {
  const after = new Standing([...plan.counting, removal], driveId)
  const [going, first] = [keysOf(removal.removed), keysOf([...originals, ...certified])]
  const earlier = new Map(plan.counting.flatMap(({ removed }) => removed).map((one) => [hex(one.key), one]))
  const repeated = [...earlier.values()]
    .filter(({ key }) => !isGenerationMark(key) && !going.has(hex(key)))
    .sort((a, b) => Number(first.has(hex(b.key))) - Number(first.has(hex(a.key))))
    .slice(0, after.isOpen ? undefined : MAX_REPEATED)
  const asMember = ({ key, name }: Pick<Member, 'key' | 'name'>): Member => ({
    key,
    name,
    role: 'storage',
    kind: 'added',
    knows: [],
  })
  return {
    counting: [],
    listed: [],
    added: withKnownKeys(plan.staying, [...superseded, ...plan.counting]),
    removed: [{ key: generationMark(after.generation + 1), name: '' }, ...removal.removed, ...repeated].map(asMember),
    // With strong order, a removal states no ends, and the key change that follows it is recorded afterwards.
    ends: removal.ends.length > 0 ? after.ends : [],
  }
}

/** The checkpoint is the first listing that later members see, so it says which key strings each member has. */
function withKnownKeys(staying: readonly Member[], records: readonly MembershipRecord[]): Member[] {
  const keyStrings = keysOf(staying.filter(({ kind }) => kind === 'key'))
  const known = new Map<string, Buffer[]>()
  for (const { author, grants } of records.toReversed())
    for (const { key, knows } of grants)
      known.set(
        hex(key),
        [...knows, author].filter((one) => !one.equals(key)),
      )
  return staying.map((member) => ({
    ...member,
    knows: (known.get(hex(member.key)) ?? []).filter((key) => keyStrings.has(hex(key))),
  }))
}

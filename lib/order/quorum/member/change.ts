/**
 * Chooses who votes while the drive is in use: one device after the other, so that there is a majority at any time. A new
 * one learns first, and votes when it has caught up.
 *
 * Whoever is interrupted says the same again: what is done stays done.
 */
import type { Timers } from '../../../clock.js'
import { fail } from '../../../errors.js'
import type { Member } from '../etcd-api.js'
import type { MemberAdmin } from './admin.js'
import { idOf, peerUrl } from './folder.js'
import type { QuorumAnswer, QuorumRequest } from './request.js'

/** A member that takes the whole history over a slow link. */
const CATCH_UP_MS = 600_000
/** A cluster refuses or drops changes while it elects a leader. */
const ELECTION_MS = 15_000
const POLL_MS = 200

export interface ChangeParts {
  readonly own: string
  readonly wanted: readonly string[]
  readonly timers: Timers
  nameOf(id: string): string
  isConnected(id: string): boolean
  /** Of one member, or of any that answers. */
  admin(id?: string): Promise<MemberAdmin>
  request(id: string, request: QuorumRequest): Promise<QuorumAnswer>
  /** `done`: devices whose turn is over. May throw, to end the change where it is. */
  onProgress(text: string, done: number): void
}

/** USAGE: so it cannot be, and nothing was changed. EIO: no majority answers, or one that was to vote does not begin. */
export async function changeVoters(p: ChangeParts): Promise<void> {
  const members = new Map((await using(p, undefined, (admin) => admin.members())).map((m) => [idOf(m), m]))
  const lost = await check(p, members)
  const added = p.wanted.filter((id) => members.get(id)?.isLearner !== false || lost.includes(id))
  const removed = [...members.keys()].filter((id) => !p.wanted.includes(id))
  // What does not answer weakens the majority while others are added; this device goes last, for it says what comes next.
  const rank = (id: string) => (id === p.own ? 2 : p.isConnected(id) ? 1 : 0)
  removed.sort((a, b) => rank(a) - rank(b))
  const dead = removed.filter((id) => rank(id) === 0)
  const voting = new Set([...members.keys()].filter((id) => !members.get(id)!.isLearner && !lost.includes(id)))
  const steps = [
    ...lost.map((id) => ({ what: `${p.nameOf(id)} begins anew`, run: () => remove(p, members.get(id)!, voting) })),
    ...dead.map((id) => ({ what: `${p.nameOf(id)} goes`, run: () => remove(p, members.get(id)!, voting) })),
    ...added.map((id) => ({ what: `${p.nameOf(id)} learns what was decided`, run: async (tell: () => void) => {
      await add(p, id, lost.includes(id) ? members.get(id) : undefined, tell)
      voting.add(id)
    } })),
    ...removed.slice(dead.length).map((id) => ({ what: `${p.nameOf(id)} goes`, run: () => remove(p, members.get(id)!, voting) })),
  ]
  for (const [done, { what, run }] of steps.entries()) {
    const tell = () => p.onProgress(what, done)
    tell()
    await run(tell)
  }
}

/** Before anything is changed. Gives members that are wanted, and whose devices have nothing of them any more. */
async function check(p: ChangeParts, members: ReadonlyMap<string, Member>): Promise<string[]> {
  const problems: string[] = []
  const lost: string[] = []
  for (const id of p.wanted) {
    if (!p.isConnected(id)) {
      if (!members.has(id)) problems.push(`${p.nameOf(id)} cannot vote: it is not connected, or its dfs is too old`)
      continue
    }
    const { refused, isMember } = await p.request(id, { ask: 'able' })
    if (refused !== undefined) problems.push(`${p.nameOf(id)} cannot vote: ${refused}`)
    else if (members.has(id) && !isMember) lost.push(id)
  }
  const connected = p.wanted.filter((id) => p.isConnected(id)).length
  if (problems.length === 0 && connected <= p.wanted.length / 2) problems.push(
    `only ${connected} of these ${p.wanted.length} devices are connected, which is no majority`
  )
  if (problems.length > 0) throw fail('USAGE', problems.join('; '))
  return lost
}

/**
 * A step whose answer was lost may be done all the same, so each attempt reads the members first. `removed`: the device's
 * former member, which a slow follower may still list.
 */
async function add(p: ChangeParts, id: string, removed: Member | undefined, tell: () => void): Promise<void> {
  const name = p.nameOf(id)
  const own = (members: Member[]) => members.find((m) => idOf(m) === id && m.id !== removed?.id)
  const persist = async <T>(limitMs: number, failure: string, step: (admin: MemberAdmin) => Promise<T>): Promise<T> => {
    for (const untilMs = p.timers.nowMs() + limitMs; ;) {
      try {
        return await using(p, undefined, step)
      } catch (e) {
        if (p.timers.nowMs() > untilMs || !p.isConnected(id)) throw fail('EIO', `${name} ${failure}: ${explain(e as Error)}`, e)
      }
      await new Promise<void>((go) => { p.timers.after(POLL_MS, go) })
      tell()
    }
  }
  const members = await persist(ELECTION_MS, 'cannot be added', async (admin) => {
    const known = await admin.members()
    return own(known) ? known : (await admin.addLearner(peerUrl(id))).members
  })
  const member = own(members)!
  // A member without a name has never started.
  if (!member.name) {
    const { refused } = await p.request(id, { ask: 'vote', ids: members.map(idOf).filter((one) => one !== id) })
    if (refused !== undefined) throw fail('EIO', `${name} cannot vote: ${refused}`)
  }
  await persist(CATCH_UP_MS, 'does not catch up', async (admin) => {
    if (own(await admin.members())?.isLearner !== false) await admin.promote(member.id)
  })
}

/** `voting`: who can be asked for it. */
async function remove(p: ChangeParts, member: Member, voting: ReadonlySet<string>): Promise<void> {
  const id = idOf(member)
  const others = [...voting].filter((one) => one !== id && p.isConnected(one))
  const other = others.find((one) => p.wanted.includes(one)) ?? others[0]
  if (other === undefined) throw fail('USAGE', `${p.nameOf(id)} is the only voter that is connected; add another one first`)
  await using(p, other, async (admin) => {
    // Else nobody leads for a second.
    const [{ leader }, members] = await Promise.all([admin.status(), admin.members()])
    const next = members.find((m) => idOf(m) === other)
    if (leader === member.id && next && p.isConnected(id)) await using(p, id, (leading) => leading.moveLeader(next.id)).catch(() => {})
    await admin.remove(member.id)
  })
  // One that is away finds out when it comes back.
  if (p.isConnected(id)) await p.request(id, { ask: 'leave' }).catch(() => {})
}

async function using<T>(p: ChangeParts, id: string | undefined, work: (admin: MemberAdmin) => Promise<T>): Promise<T> {
  const admin = await p.admin(id)
  try {
    return await work(admin)
  } catch (e) {
    throw typeof (e as { details?: unknown }).details === 'string' ? fail('EIO', `the quorum does not take the change: ${explain(e as Error)}`, e) : e
  } finally {
    admin.close()
  }
}

function explain(e: Error): string { return (e as { details?: string }).details || e.message }

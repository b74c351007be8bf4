/**
 * Changes the voters while the drive is in use, one device at a time, so that there is always a majority. A new voter
 * joins as a learner, and is promoted when it has caught up.
 *
 * An interrupted change can be repeated, and keeps the steps that were completed.
 */
import type { Timers } from '../../../clock.js'
import { fail } from '../../../errors.js'
import type { Member } from '../etcd-api.js'
import { isUnavailable } from '../etcd-client.js'
import { delay } from '../../../util/wait.js'
import type { MemberAdmin } from './admin.js'
import { idOf, peerUrl } from './folder.js'
import type { QuorumAnswer, QuorumRequest } from './request.js'

/** Long enough for a member to receive the whole history over a slow link. */
const CATCH_UP_MS = 600_000
/** A cluster refuses or drops changes while it elects a leader. */
const ELECTION_MS = 15_000
/**
 * A new member exits if the others do not list it yet, and is restarted. If it keeps failing for longer than this, it
 * is given up.
 */
const FAILING_MS = 8000
/** A member is unreachable while it restarts, which it does when the round trips to the other voters change. */
const RESTART_MS = 5000
const POLL_MS = 200
const REBUILD = 'if those voters are permanently lost, run dfs quorum rebuild --force'

export interface ChangeParts {
  readonly own: string
  readonly wanted: readonly string[]
  readonly timers: Timers
  nameOf(id: string): string
  isConnected(id: string): boolean
  /** Connects to the member of device `id`, or by default to any reachable member. */
  admin(id?: string): Promise<MemberAdmin>
  request(id: string, request: QuorumRequest): Promise<QuorumAnswer>
  /** `done` is the number of completed steps. May throw to abort the change. */
  onProgress(text: string, done: number): void
}

/** Whether a device reports that its member is running. */
export function isWorking(answer: QuorumAnswer | undefined): boolean {
  return answer?.isMember === true && !answer.failure
}

/**
 * Throws USAGE, without changing anything, if the wanted voters are impossible. Throws EIO if no majority answers, or
 * if a new voter fails to start.
 */
export async function changeVoters(p: ChangeParts): Promise<void> {
  const list = () => using(p, undefined, (admin) => admin.members())
  const listed = await retrying(p, RESTART_MS, list).catch((e: Error) => {
    throw fail('EIO', `${e.message}; ${REBUILD}`, e)
  })
  const members = new Map(listed.map((m) => [idOf(m), m]))
  const lost = await check(p, members)
  // etcd allows one learner at a time, so one that an earlier attempt has left comes first.
  const isLearner = (id: string) => members.get(id)?.isLearner === true
  const added = p.wanted
    .filter((id) => members.get(id)?.isLearner !== false || lost.includes(id))
    .sort((a, b) => Number(isLearner(b)) - Number(isLearner(a)))
  const removed = [...members.keys()].filter((id) => !p.wanted.includes(id))
  // Remove unresponsive members first, because they weaken the majority while others are added. Remove this device
  // last, because it coordinates the change.
  const rank = (id: string) => (isLearner(id) || !p.isConnected(id) || lost.includes(id) ? 0 : id === p.own ? 2 : 1)
  removed.sort((a, b) => rank(a) - rank(b))
  const dead = removed.filter((id) => rank(id) === 0)
  const voting = new Set([...members.keys()].filter((id) => !isLearner(id) && !lost.includes(id)))
  const leaving = (id: string) => ({
    what: `removing ${p.nameOf(id)}`,
    run: async () => {
      await remove(p, members.get(id)!, voting)
      voting.delete(id)
    },
  })
  const steps = [
    ...lost.filter((id) => p.wanted.includes(id)).map((id) => ({ ...leaving(id), what: `resetting ${p.nameOf(id)}` })),
    ...dead.map(leaving),
    ...added.map((id) => ({
      what: `waiting for ${p.nameOf(id)} to catch up`,
      run: async (tell: () => void) => {
        await add(p, id, lost.includes(id) ? members.get(id) : undefined, voting, tell)
        voting.add(id)
      },
    })),
    ...removed.slice(dead.length).map(leaving),
  ]
  for (const [done, { what, run }] of steps.entries()) {
    const tell = () => p.onProgress(what, done)
    tell()
    await run(tell)
  }
}

/** Checks that the change is possible. Returns the members whose devices are connected but no longer run them. */
async function check(p: ChangeParts, members: ReadonlyMap<string, Member>): Promise<string[]> {
  const asked = [...new Set([...p.wanted, ...members.keys()])].filter((id) => p.isConnected(id))
  const ask = (id: string) =>
    p.request(id, { ask: 'able' }).catch((e: Error) => {
      if (p.wanted.includes(id)) throw e
      return {}
    })
  const answers = new Map<string, QuorumAnswer>(
    await Promise.all(asked.map(async (id) => [id, await ask(id)] as const)),
  )
  // A device that refuses no longer has an etcd program, but its member may still be running.
  const lost = asked.filter(
    (id) => members.has(id) && answers.get(id)!.refused === undefined && !isWorking(answers.get(id)),
  )
  const voters = [...members.keys()].filter((id) => !members.get(id)!.isLearner)
  const missing = voters.filter((id) => !answers.has(id) || lost.includes(id))
  if (missing.length >= voters.length / 2)
    throw fail('EIO', `the voters have no majority without ${missing.map((id) => p.nameOf(id)).join(', ')}; ${REBUILD}`)
  const oldest = await oldestVersion(
    p,
    voters.filter((id) => !missing.includes(id)),
  )
  const problems = p.wanted.flatMap((id) => {
    const answer = answers.get(id)
    const isNew = !voters.includes(id) || lost.includes(id)
    const problem = !answer
      ? !members.has(id) && 'it is not connected'
      : (answer.refused ?? (isNew && versionProblem(answer.version, oldest)))
    return problem ? [`${p.nameOf(id)} cannot vote: ${problem}`] : []
  })
  const connected = p.wanted.filter((id) => answers.has(id)).length
  if (problems.length === 0 && connected <= p.wanted.length / 2)
    problems.push(`only ${connected} of these ${p.wanted.length} devices are connected, which is not a majority`)
  if (problems.length > 0) throw fail('USAGE', problems.join('; '))
  return lost
}

/** A cluster runs at the version of its oldest member. Returns undefined if a member does not answer. */
async function oldestVersion(p: ChangeParts, voters: readonly string[]): Promise<string | undefined> {
  const all = await Promise.all(voters.map((id) => using(p, id, (admin) => admin.status()))).catch(() => [])
  return all.map(({ version }) => version).sort((a, b) => minorOf(a) - minorOf(b))[0]
}

/** etcd joins a cluster of its own minor version, or of the one before ("Upgrading etcd clusters" in its manual). */
function versionProblem(version: string | undefined, oldest: string | undefined): string | undefined {
  if (version === undefined || oldest === undefined) return undefined
  const ahead = minorOf(version) - minorOf(oldest)
  if (ahead < 0) return `its etcd ${version} is older than the voters' version ${oldest}; upgrade etcd on that device`
  if (ahead > 1)
    return `its etcd ${version} is more than one minor version newer than the voters' version ${oldest}; upgrade etcd on the voters first`
  return undefined
}

function minorOf(version: string): number {
  const [major, minor] = version.split('.').map(Number)
  return major * 1000 + minor
}

/**
 * A step may have succeeded even though its response was lost, so each attempt reads the members first. `removed` is
 * the device's former member, which a slow follower may still list.
 */
async function add(
  p: ChangeParts,
  id: string,
  removed: Member | undefined,
  voting: ReadonlySet<string>,
  tell: () => void,
): Promise<void> {
  const name = p.nameOf(id)
  const own = (members: Member[]) => members.find((m) => idOf(m) === id && m.id !== removed?.id)
  const persist = async <T>(
    limitMs: number,
    failure: string,
    step: (admin: MemberAdmin) => Promise<T>,
    check?: () => Promise<void>,
  ): Promise<T> => {
    for (const untilMs = p.timers.nowMs() + limitMs; ;) {
      try {
        return await using(p, undefined, step)
      } catch (e) {
        if (p.timers.nowMs() > untilMs || !p.isConnected(id))
          throw fail('EIO', `${name} ${failure}: ${explain(e as Error)}`, e)
      }
      await delay(p.timers, POLL_MS)
      await check?.()
      tell()
    }
  }
  const members = await persist(ELECTION_MS, 'cannot be added', async (admin) => {
    const known = await admin.members()
    return own(known) ? known : (await admin.addLearner(peerUrl(id))).members
  })
  const member = own(members)!
  const orGiveUp = async (why: string | undefined) => {
    if (why === undefined) return
    await remove(p, member, voting).catch(() => {
      /* the next change of the voters removes it */
    })
    throw fail('EIO', `${name} cannot vote: ${why}`)
  }
  // A member without a name has never started.
  if (!member.name)
    await orGiveUp((await p.request(id, { ask: 'vote', ids: members.map(idOf).filter((one) => one !== id) })).refused)
  let failingSinceMs: number | undefined
  const checkMember = async () => {
    const { failure } = await p.request(id, { ask: 'able' }).catch((): QuorumAnswer => ({}))
    failingSinceMs = failure === undefined ? undefined : (failingSinceMs ?? p.timers.nowMs())
    if (failingSinceMs !== undefined && p.timers.nowMs() - failingSinceMs > FAILING_MS) await orGiveUp(failure)
  }
  await persist(
    CATCH_UP_MS,
    'did not catch up',
    async (admin) => {
      if (own(await admin.members())?.isLearner !== false) await admin.promote(member.id)
    },
    checkMember,
  )
}

/** `voting`: the voters through which the removal can be requested. */
async function remove(p: ChangeParts, member: Member, voting: ReadonlySet<string>): Promise<void> {
  const id = idOf(member)
  const others = [...voting].filter((one) => one !== id && p.isConnected(one))
  const other = others.find((one) => p.wanted.includes(one)) ?? others[0]
  if (other === undefined) throw fail('USAGE', `${p.nameOf(id)} is the only connected voter; add another voter first`)
  const attempt = async (admin: MemberAdmin) => {
    const [{ leader }, members] = await Promise.all([admin.status(), admin.members()])
    // An earlier attempt may have succeeded even though its response was lost.
    if (!members.some((m) => m.id === member.id)) return
    // Transfer the leadership first, or the cluster would have no leader for a second.
    const next = members.find((m) => idOf(m) === other)
    if (leader === member.id && next && p.isConnected(id))
      await using(p, id, (leading) => leading.moveLeader(next.id)).catch(() => {})
    await admin.remove(member.id)
  }
  await retrying(p, ELECTION_MS, () => using(p, other, attempt))
  // A device that is offline finds out when it reconnects.
  if (p.isConnected(id)) await p.request(id, { ask: 'leave' }).catch(() => {})
}

/** Repeats `attempt` for up to `limitMs` while it fails because a member or the leader is unavailable. */
async function retrying<T>(p: ChangeParts, limitMs: number, attempt: () => Promise<T>): Promise<T> {
  for (const untilMs = p.timers.nowMs() + limitMs; ; await delay(p.timers, POLL_MS)) {
    try {
      return await attempt()
    } catch (e) {
      if (!isUnavailable((e as Error).cause) || p.timers.nowMs() > untilMs) throw e
    }
  }
}

async function using<T>(p: ChangeParts, id: string | undefined, work: (admin: MemberAdmin) => Promise<T>): Promise<T> {
  const admin = await p.admin(id)
  try {
    return await work(admin)
  } catch (e) {
    throw typeof (e as { details?: unknown }).details === 'string'
      ? fail('EIO', `the quorum rejected the change: ${explain(e as Error)}`, e)
      : e
  } finally {
    admin.close()
  }
}

function explain(e: Error): string {
  return (e as { details?: string }).details || e.message
}

/** Looks for the inviting device at the meeting place. */
import { systemTimers } from '../clock.js'
import { fail, type DfsError } from '../errors.js'
import type { Link, NetStatus } from '../swarm/net/link.js'
import type { Net } from '../swarm/net/net.js'
import { untilAborted } from '../util/until-aborted.js'
import { within } from '../util/wait.js'
import { PROTOCOL } from '../protocol.js'
import { decodeHello } from './messages.js'
import { searchProblem } from '../status/connection-problems.js'

/** Enough for several lookups on the DHT, and for hole punching. */
const SEARCH_MS = 45_000
const CHECK_MS = 250
/** If the search takes longer, the user is told. */
const QUIET_MS = 3000
/** Without discovery, the search ends once each address has failed this often. */
const MAX_FAILURES = 2

export interface SearchOptions {
  signal?: AbortSignal | undefined
  searchMs?: number | undefined
  onNotice?: ((text: string) => void) | undefined
}

/**
 * Returns the link to the first inviter that answers, after passing it to `adopt` so that no event is missed. All other
 * links are closed: a false inviter can test one guess per exchange, so a joiner takes part in only one. Throws ENOENT
 * if there is no inviter, and EOPNOTSUPP if it has another version of the protocol.
 */
export async function findInviter<T extends object>(
  net: Net,
  adopt: (link: Link) => T,
  { signal = new AbortController().signal, searchMs = SEARCH_MS, onNotice }: SearchOptions,
): Promise<T> {
  let isFound = false
  const found = new Promise<{ adopted: T; version: number | undefined }>((resolve) => {
    net.onLink = (link) => {
      const { version, side } = decodeHello(link.hello)
      if (isFound || side !== 'inviter') return link.close()
      isFound = true
      resolve({ adopted: adopt(link), version })
    }
  })
  await net.ready()
  const startMs = systemTimers.nowMs()
  for (let isTold = false; ;) {
    const inviter = await untilAborted(signal, within(CHECK_MS, found))
    if (inviter?.version === PROTOCOL) return inviter.adopted
    if (inviter) throw otherVersion(inviter.version)
    const status = await net.status()
    const elapsedMs = systemTimers.nowMs() - startMs
    if (!isFound && (elapsedMs >= searchMs || (status && isHopeless(status)))) throw notFound(status)
    if (elapsedMs >= QUIET_MS && !isTold) {
      isTold = true
      onNotice?.('looking for the device that created the invitation')
    }
  }
}

function isHopeless({ dht, mdns, dials }: NetStatus): boolean {
  return !dht.isOn && !mdns.isOn && dials.every(({ failures }) => failures >= MAX_FAILURES)
}

function notFound(status: NetStatus | undefined): DfsError {
  const given = status?.dials.filter(({ from }) => from === 'given') ?? []
  const details = given.map(({ address, lastError = 'no answer' }) =>
    // A daemon closes the connection at the gate if it has no such meeting place.
    /handshake|ECONNRESET/.test(lastError) ? `${address} has no such invitation` : `${address}: ${lastError}`,
  )
  const problem = status && searchProblem(status)
  if (problem && !details.some((text) => text.endsWith('no such invitation')))
    return fail(
      'ENOENT',
      `cannot reach the inviting device: ${[...details, problem.text].join(', ')}. ${problem.advice}`,
    )
  return fail(
    'ENOENT',
    `found no invitation with these words${details.length > 0 ? ` (${details.join(', ')})` : ''}; check the first two words` +
      `${given.length > 0 ? '' : ', add --peer with an address of the other device'}, or run dfs invite there again if the invitation has ended`,
  )
}

function otherVersion(protocol = 0): Error {
  const [age, where] = protocol < PROTOCOL ? ['an older', 'there'] : ['a newer', 'on this device']
  return fail(
    'EOPNOTSUPP',
    `the inviting device runs ${age} version of dfs, which does not sync with this one; upgrade dfs ${where}`,
  )
}

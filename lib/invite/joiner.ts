/** The joining side of an invitation. */
import type { InvitedRole } from '../api/invitations.js'
import { systemTimers } from '../clock.js'
import { fail, type DfsError } from '../errors.js'
import { createDevice } from '../keys/device.js'
import { chosenDeviceName } from '../keys/device-name.js'
import { encodeZ32 } from '../keys/zbase32.js'
import { prepareJoin, type JoinOptions } from '../join/join.js'
import { formatAddress, mayDial } from '../swarm/net/address.js'
import type { Link, NetOptions } from '../swarm/net/link.js'
import { Net } from '../swarm/net/net.js'
import { untilAborted } from '../util/until-aborted.js'
import { Conversation } from './conversation.js'
import { Cpace, type CpaceInputs } from './cpace.js'
import { findInviter, type SearchOptions } from './find-inviter.js'
import { cpaceInputs, meetingPlace } from './meeting-place.js'
import { fromHex, toHex, type MessageOf, type Reason } from './messages.js'
import { rehearseJoin } from './rehearse-join.js'
import type { Words } from './words.js'

const AGAIN = 'run dfs invite again on the other device'
const REFUSALS: Record<Reason, () => DfsError> = {
  used: () =>
    fail(
      'KEY_INVALID',
      `this invitation has already been used; ${AGAIN}, and check dfs devices there if it was not you who used it`,
    ),
  expired: () => fail('KEY_INVALID', `this invitation has expired; ${AGAIN}`),
  guessed: () => fail('KEY_INVALID', `this invitation ended after three attempts with wrong words; ${AGAIN}`),
  canceled: () => fail('KEY_INVALID', `this invitation was canceled; ${AGAIN}`),
  busy: () => fail('EBUSY', `other devices are trying to use this invitation; try again in a minute, or ${AGAIN}`),
  failed: () =>
    fail(
      'EIO',
      'the inviting device could not enroll this one; check dfs status and daemon.log there, then run dfs invite there again',
    ),
}

export interface InvitedJoinOptions extends Omit<JoinOptions, 'device' | 'inviter'>, SearchOptions {
  network: Pick<NetOptions, 'host' | 'bootstrap' | 'dht' | 'mdns'>
  /** Moves an existing store out of the way. It is called after the words and the options have been verified. */
  makeRoom?: () => Promise<void>
}

/**
 * Enrolls this device by an invitation and creates its store, as `prepareJoin` does with a key. Until the last step, a
 * failure or `signal` leaves the invitation usable. Throws KEY_INVALID for wrong words and for an invitation that has
 * ended, ENOENT if none is found, EIO if the connection is lost, and the errors of `prepareJoin`.
 */
export async function joinByInvitation(
  storeDir: string,
  words: Words,
  options: InvitedJoinOptions,
): ReturnType<typeof prepareJoin> {
  const { network, peers = [], signal = new AbortController().signal } = options
  const deviceName = chosenDeviceName(options.deviceName)
  if (network.dht === false && network.mdns === false && peers.length === 0)
    throw fail(
      'USAGE',
      'discovery is off; add --peer HOST:PORT with an address that dfs invite printed on the other device',
    )
  const place = meetingPlace(words, 'joiner')
  const net = new Net({ ...network, ...place, peers, meeting: { side: 'visitor' } })
  try {
    const adopt = (link: Link) => ({ link, conversation: new Conversation(link, systemTimers) })
    const { link, conversation } = await findInviter(net, adopt, options)
    const inputs = cpaceInputs(words, link, { joiner: place.device.publicKey, inviter: link.peer })
    const role = await untilAborted(signal, authenticate(conversation, inputs))
    await rehearseJoin(storeDir, role, options, options.makeRoom !== undefined)
    signal.throwIfAborted()
    await options.makeRoom?.()
    if (conversation.isClosed) throw lost()

    // From here on the invitation may be used up, so `signal` is ignored.
    const device = createDevice()
    const id = encodeZ32(device.publicKey).slice(0, 8)
    const cleanUp = `run dfs devices remove ${id} on the other device if it is listed there, and ${AGAIN}`
    conversation.send({ type: 'request', device: toHex(device.publicKey), name: deviceName })
    const grant = await conversation.receive('grant', 'refusal')
    if (!grant) throw fail('EIO', `the connection to the inviting device was lost before the key arrived; ${cleanUp}`)
    if (grant.type === 'refusal') throw REFUSALS[grant.reason]()
    const inviter = {
      device: grant.device,
      addresses: addressesOf(grant, link),
      isolation: fromHex(grant.isolation ?? ''),
    }
    const joined = await prepareJoin(storeDir, grant.key, { ...options, deviceName, device, inviter }).catch(
      (error: Error) => {
        throw fail('EIO', `this device was enrolled, but cannot create its store (${error.message}); ${cleanUp}`, error)
      },
    )
    conversation.send({ type: 'done' })
    // The inviter closes the link when it has the confirmation.
    await untilAborted(signal, conversation.receive()).catch(() => {})
    return joined
  } finally {
    await net.close()
  }
}

/** Proves the words to the inviter, and verifies that it knows them. Returns the role that the invitation offers. */
async function authenticate(conversation: Conversation, inputs: CpaceInputs): Promise<InvitedRole> {
  const cpace = new Cpace('initiator', inputs, Buffer.alloc(0))
  conversation.send({ type: 'start', point: toHex(cpace.share.point) })
  const answer = await conversation.receive('answer', 'refusal')
  if (!answer) throw lost()
  if (answer.type === 'refusal') throw REFUSALS[answer.reason]()
  const agreement = cpace.finish({ point: fromHex(answer.point), data: Buffer.from(answer.role) })
  if (!agreement?.isConfirmedBy(fromHex(answer.tag)))
    throw fail(
      'KEY_INVALID',
      'the words are wrong; check the last two and try again (three wrong attempts end the invitation)',
    )
  conversation.send({ type: 'proof', tag: toHex(agreement.tag) })
  return answer.role
}

/** The address at which the inviter was reached comes first, because only a few are kept. */
function addressesOf({ port, hosts }: MessageOf<'grant'>, link: Link): string[] {
  if (port === 0) return []
  const seen = link.address.replace(/^\[|\]?:\d+$/g, '')
  const all = link.via === 'relayed' ? hosts : [seen, ...hosts]
  return [...new Set(all)].filter((host) => mayDial(host, seen)).map((host) => formatAddress({ host, port }))
}

function lost(): DfsError {
  return fail('EIO', 'the connection to the inviting device was lost; try again with the same words')
}

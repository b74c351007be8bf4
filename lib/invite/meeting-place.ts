/** Derives from the words where the two devices meet, and the inputs of their password exchange. */
import sodium from 'sodium-native'
import { createDevice } from '../keys/device.js'
import type { Link, MeetingPlace } from '../swarm/net/link.js'
import { lvCat, type CpaceInputs } from './cpace.js'
import { encodeHello, type Side } from './messages.js'
import type { Words } from './words.js'

/** Each call uses a new key pair, so a stranger at the meeting place learns nothing about the device or its drive. */
export function meetingPlace(words: Words, side: Side): MeetingPlace {
  const derive = (purpose: string): Buffer => {
    const key = Buffer.alloc(32)
    sodium.crypto_generichash(key, Buffer.from(`dfs invitation ${purpose}\0${words[0]} ${words[1]}`))
    return key
  }
  return {
    device: createDevice(),
    driveId: derive('id'),
    topic: derive('topic'),
    proofKey: derive('proof'),
    hello: () => encodeHello(side),
  }
}

/**
 * The session id is the link's handshake hash. Someone who relays between two Noise sessions therefore causes the
 * exchange to fail, and a successful exchange authenticates everything that follows on this link.
 */
export function cpaceInputs(words: Words, link: Link, keys: Record<Side, Buffer>): CpaceInputs {
  if (!link.handshakeHash) throw new Error('the link has no handshake hash')
  return {
    password: Buffer.from(words.join(' ')),
    channel: lvCat(Buffer.from('dfs invitation 1'), keys.joiner, keys.inviter),
    session: link.handshakeHash,
  }
}

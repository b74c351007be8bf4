/**
 * Requests between the daemons of a drive about its quorum. Each uses its own stream, with one line of JSON each way.
 */
import type { Duplex } from 'node:stream'
import { fail } from '../../../errors.js'
import type { DeviceLink } from './link.js'

export type QuorumRequest =
  /** Asks for the voters, as far as the device knows them. */
  | { ask: 'voters' }
  /** Asks whether the device is able to vote. */
  | { ask: 'able' }
  /** Tells the device to join the members `ids`. */
  | { ask: 'vote'; ids: string[] }
  /** Tells the device that it is no longer a member. */
  | { ask: 'leave' }

export interface QuorumAnswer {
  /** A human-readable reason for refusing the request. */
  refused?: string
  /** For `able`: whether the device runs a member. */
  isMember?: boolean
  /** For `voters`: whether the device's member is running. Versions before 1.2 omit it. */
  isVoting?: boolean
  /** For `able`: the version of its etcd program. */
  version?: string
  /** For `able`: why its member exited, if it has not recovered since. */
  failure?: string
  /** For `voters`. `leader` is empty if none is known. */
  voters?: { ids: string[]; learners: string[]; leader: string }
}

const MAX_LINE_CHARS = 64 * 1024
const ANSWER_MS = 10_000

/** Throws EIO if the device does not answer. */
export async function ask(link: DeviceLink, request: QuorumRequest): Promise<QuorumAnswer> {
  const stream = link.open('daemon')
  const timer = setTimeout(() => stream.destroy(), ANSWER_MS)
  try {
    stream.write(`${JSON.stringify(request)}\n`)
    return JSON.parse(await lineOf(stream)) as QuorumAnswer
  } catch (e) {
    throw fail('EIO', `${link.name} is not responding`, e)
  } finally {
    clearTimeout(timer)
    stream.destroy()
  }
}

/** Never throws. */
export async function answer(stream: Duplex, to: (request: QuorumRequest) => Promise<QuorumAnswer>): Promise<void> {
  try {
    const request = JSON.parse(await lineOf(stream)) as QuorumRequest
    const said = await to(request).catch((e: Error) => ({ refused: e.message }))
    stream.end(`${JSON.stringify(said)}\n`)
  } catch {
    stream.destroy()
  }
}

async function lineOf(stream: Duplex): Promise<string> {
  let text = ''
  for await (const part of stream.iterator({ destroyOnReturn: false }) as AsyncIterable<Buffer>) {
    text += part.toString('latin1')
    const end = text.indexOf('\n')
    if (end >= 0) return Buffer.from(text.slice(0, end), 'latin1').toString()
    if (text.length > MAX_LINE_CHARS) break
  }
  throw new Error('no complete line was received')
}

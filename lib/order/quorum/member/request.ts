/** What the daemons of a drive ask each other about its quorum: a line of JSON each way, on a stream of its own. */
import type { Duplex } from 'node:stream'
import { fail } from '../../../errors.js'
import type { DeviceLink } from './link.js'

export type QuorumRequest =
  /** Who votes, as the device knows it. */
  | { ask: 'voters' }
  /** Whether it has what it takes to vote. */
  | { ask: 'able' }
  /** It is a member from now on, beside those that are named. */
  | { ask: 'vote'; ids: string[] }
  /** It is none any more. */
  | { ask: 'leave' }

export interface QuorumAnswer {
  /** Why not, for people. */
  refused?: string
  /** To `able`: it has a member that runs. */
  isMember?: boolean
  /** To `able`: the version of its etcd program. */
  version?: string
  /** To `able`: why its member has ended, if that has not worked since. */
  failure?: string
  /** To `voters`. `leader`: empty if it knows of none. */
  voters?: { ids: string[]; learners: string[]; leader: string }
}

const MAX_LINE_CHARS = 64 * 1024
const ANSWER_MS = 10_000

/** EIO: it did not answer. */
export async function ask(link: DeviceLink, request: QuorumRequest): Promise<QuorumAnswer> {
  const stream = link.open('daemon')
  const timer = setTimeout(() => stream.destroy(), ANSWER_MS)
  try {
    stream.write(`${JSON.stringify(request)}\n`)
    return JSON.parse(await lineOf(stream)) as QuorumAnswer
  } catch (e) {
    throw fail('EIO', `${link.name} does not answer`, e)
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
  throw new Error('no line')
}

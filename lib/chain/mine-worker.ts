/** Searches for the nonce of a block in a worker thread, using a given share of one core. */
import { findNonce } from '../order/chain/block.js'
import { serveThread } from '../util/thread.js'

/** `share`: the fraction of a core to use, more than 0 and at most 1. */
export interface MineJob {
  id: number
  seal: Uint8Array
  work: number
  share: number
}
export interface Found {
  id: number
  nonce: number
}

/** Length of one burst of hashing. The worker then sleeps long enough to stay within its share. */
const TURN_MS = 4
const FIRST_HASHES = 256
const MAX_NONCE = 2 ** 48

serveThread<null, MineJob | null>((_setup, post) => {
  let job: (MineJob & { nonce: number }) | null = null
  let timer: NodeJS.Timeout | undefined
  let hashes = FIRST_HASHES
  const turn = (): void => {
    if (!job) return
    const startMs = performance.now()
    const nonce = findNonce(Buffer.from(job.seal), job.work, job.nonce, hashes)
    const tookMs = performance.now() - startMs
    job.nonce += hashes
    const { id, share } = job
    if (nonce !== undefined) {
      job = null
      post({ id, nonce } satisfies Found)
      return
    }
    hashes = Math.max(FIRST_HASHES, Math.round(hashes * Math.min(2, TURN_MS / Math.max(tookMs, 0.01))))
    timer = setTimeout(turn, tookMs / share - tookMs)
  }
  return {
    take(message) {
      clearTimeout(timer)
      // Any starting point will do. Two devices never repeat each other's search, because their headers differ.
      job = message && { ...message, nonce: Math.floor(Math.random() * (MAX_NONCE / 2)) }
      if (job) timer = setTimeout(turn, 0)
    },
    end: () => {
      clearTimeout(timer)
      job = null
    },
  }
})

/** The worker thread of digests.ts. */
import { giveWay } from '../../util/give-way.js'
import { serveThread } from '../../util/thread.js'
import { Hashers, type Algorithm, type Sums } from './hashers.js'

/**
 * `token` identifies a body. Its first message has `algorithms`, the following ones have `data`, and the last has
 * neither.
 */
export interface HashJob {
  token: number
  algorithms?: readonly Algorithm[]
  data?: Uint8Array
  /** The reusable block that contains `data`, if any. It is moved to the thread and back. */
  block?: Uint8Array
  isGivenUp?: true
}
export interface HashAnswer {
  token: number
  /** The size of the block that was hashed, or 0 in the final answer. */
  bytes: number
  /** The block's memory, returned for reuse. */
  block?: Uint8Array
  sums?: Sums
}

giveWay()
const open = new Map<number, Hashers>()
serveThread<null, HashJob>((_, post) => ({
  take({ token, algorithms, data, block, isGivenUp }) {
    if (algorithms) open.set(token, new Hashers(algorithms))
    const hashers = open.get(token)
    if (!hashers) return
    if (data) {
      hashers.update(data)
      post({ token, bytes: data.length, block } satisfies HashAnswer, block && [block])
    } else if (!algorithms) {
      open.delete(token)
      if (!isGivenUp) post({ token, bytes: 0, sums: hashers.digest() } satisfies HashAnswer)
    }
  },
  end() {
    open.clear()
  },
}))

/** The thread of digests.ts. */
import { giveWay } from '../../util/give-way.js'
import { serveThread } from '../../util/thread.js'
import { Hashers, type Algorithm, type Sums } from './hashers.js'

/** `data`: a part of the body with this token, which `algorithms` began; the last message of one has neither. */
export interface HashJob {
  token: number
  algorithms?: readonly Algorithm[]
  data?: Uint8Array
  isGivenUp?: true
}
export interface HashAnswer {
  token: number
  /** Of the part that was hashed; 0: it is done. */ bytes: number
  /** Its memory. */ block?: ArrayBuffer
  sums?: Sums
}

giveWay()
const open = new Map<number, Hashers>()
serveThread<null, HashJob>((_, post) => ({
  take({ token, algorithms, data, isGivenUp }) {
    if (algorithms) open.set(token, new Hashers(algorithms))
    const hashers = open.get(token)
    if (!hashers) return
    if (data) {
      hashers.update(data)
      const block = data.buffer as ArrayBuffer
      post({ token, bytes: data.length, block } satisfies HashAnswer, [block])
    } else if (!algorithms) {
      open.delete(token)
      if (!isGivenUp) post({ token, bytes: 0, sums: hashers.digest() } satisfies HashAnswer)
    }
  },
  end() {
    open.clear()
  },
}))

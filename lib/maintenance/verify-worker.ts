/** The thread of verifier.ts. */
import { giveWay } from '../util/give-way.js'
import { serveThread } from '../util/thread.js'
import { codeOf } from '../errors.js'
import type { VerifyAnswer, VerifyJob } from './verify.js'
import { verify } from './verify.js'

giveWay()
serveThread<null, VerifyJob>((_, post) => ({
  take(job) {
    let answer: VerifyAnswer
    try {
      answer = { token: job.token, verdicts: verify(job) }
    } catch (e) {
      answer = { token: job.token, verdicts: new Uint8Array(), error: `cannot verify a segment (${codeOf(e)})` }
    }
    post(answer)
  },
  end() { /* it keeps nothing open */ },
}))

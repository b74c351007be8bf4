/** One thread of the sealing pool (pool.ts): what it does is in work.ts. */
import { serveThread } from '../util/thread.js'
import type { Job, Notice, WorkerSetup } from './jobs.js'
import { SealWork } from './work.js'

serveThread<WorkerSetup, Job | Notice>((setup, post) => {
  const work = new SealWork(setup)
  return {
    take(message) {
      if (message.type === 'forget') return work.forget(message.path)
      if (message.type === 'keys') return work.setKeys(message.keys)
      const answer = work.answer(message)
      const moved: Uint8Array[] = []
      if ('plain' in answer && answer.plain) moved.push(answer.plain)
      if ('h' in answer) moved.push(answer.h)
      post(answer, moved)
    },
    end: () => work.end(),
  }
})

/** The process that renders thumbnails, one at a time. renderer.ts starts it, with a scratch folder as its argument. */
import { rmSync } from 'node:fs'
import { NoPicture, type Job, type Outcome } from './job.js'
import { render } from './render.js'

const [scratch] = process.argv.slice(2)

async function outcomeOf(job: Job): Promise<Outcome> {
  try {
    return { picture: await render(job, scratch) }
  } catch (error) {
    return { problem: error instanceof NoPicture ? error.message : 'the file is damaged, too large or not a picture' }
  }
}

process.on('message', (job: Job) => void outcomeOf(job).then((outcome) => process.send!(outcome)))
// The daemon has died. The process group includes a converter that may still be running.
process.on('disconnect', () => {
  try {
    rmSync(scratch, { recursive: true, force: true })
  } finally {
    process.kill(-process.pid, 'SIGKILL')
  }
})

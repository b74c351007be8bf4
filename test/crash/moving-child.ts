/** `node moving-child.js STORE SOURCE STEP` moves a folder into a drive in small batches, and kills itself after a step. */
import fs from 'node:fs'
import { syncBuiltinESMExports } from 'node:module'
import { Drive } from '../../lib/drive.js'
import { turnKnobs } from '../../lib/knobs.js'
import { exactly } from '../helpers/knobs.js'
import { moveIn } from '../helpers/moving.js'

const [store, source, step] = process.argv.slice(2)
turnKnobs(exactly({ 'updater.BATCH_PAIRS': 3 }))
const drive = await Drive.open(store)
let left = Number(step)
const count = () => void (left-- === 0 && process.kill(process.pid, 'SIGKILL'))
const watch = (object: object, ...names: string[]) => {
  const methods = object as Record<string, (...args: unknown[]) => unknown>
  for (const name of names) {
    const original = methods[name].bind(object)
    methods[name] = (...args) => {
      const result = original(...args)
      return result instanceof Promise ? result.finally(count) : (count(), result)
    }
  }
}
watch(drive, 'mkdir', 'utimes', 'sync', 'rename', 'rm')
watch(fs, 'unlinkSync', 'rmdirSync')
syncBuiltinESMExports()
await moveIn(drive, [`${source}/`])
await drive.close()

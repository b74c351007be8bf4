/**
 * npm run soak -- reviews [--seeds N] [--from SEED] [--actions N] [--no-pairs]
 *
 * Checks that the review after a merge loses nothing: for all pairs of everyday actions, and for the random scripts of N
 * seeds, in which three devices meet through a storage device. It prints the essential steps of the first that fail.
 */
import { parseArgs } from 'node:util'
import { CHANGES, SAVES } from '../helpers/convergence/everyday.js'
import { failureOf, type Script } from '../helpers/convergence/play.js'
import { shortened } from '../helpers/convergence/random.js'
import { ATTACHMENTS, checkReviews, pairScripts, REUSES, storageScript } from '../helpers/convergence/reviews.js'

const SHOWN_FAILURES = 10

const { values } = parseArgs({
  options: {
    seeds: { type: 'string', default: '3000' },
    from: { type: 'string', default: '1' },
    actions: { type: 'string', default: '4' },
    'no-pairs': { type: 'boolean' },
  },
})
const [seeds, from, actions] = [values.seeds, values.from, values.actions].map(Number)
if (![seeds, from, actions].every((n) => Number.isInteger(n) && n > 0)) {
  console.error('--seeds, --from and --actions take positive integers')
  process.exit(2)
}

function checkAll(kind: string, scripts: Script[]): void {
  const failed = scripts.filter((script) => failureOf(() => checkReviews(script)))
  for (const whole of failed.slice(0, SHOWN_FAILURES)) {
    const script = shortened(whole, checkReviews)
    console.log(`${script.join(', ')}\n  ${failureOf(() => checkReviews(script))}`)
  }
  console.log(`${kind}: ${scripts.length - failed.length} of ${scripts.length} scripts passed`)
  if (failed.length > 0) process.exitCode = 1
}

const others = [...Object.values(REUSES), ...Object.values(SAVES), 'mv d e/d']
for (const [name, attachment] of values['no-pairs'] ? [] : Object.entries(ATTACHMENTS)) {
  const pairs = others.flatMap((one) => Object.values(CHANGES).flatMap((other) => pairScripts(attachment, one, other)))
  checkAll(`a document with ${name}`, pairs)
}
checkAll(
  'random',
  Array.from({ length: seeds }, (_, i) => storageScript(from + i, actions)),
)

/**
 * fast-check with a seed, so that every run of a property tries the same cases. `npm run test:long` picks a new seed
 * each time and prints it; `SEED=N` repeats that run.
 */
// eslint-disable-next-line no-restricted-imports
import * as fc from 'fast-check'
import { randomInt } from 'node:crypto'
import { IS_LONG } from './long.js'

const seed = Number(process.env.SEED ?? (IS_LONG ? randomInt(2 ** 31) : 1))
// Printed in advance, because shrinking a failed case can take longer than the runner waits.
console.log(`# SEED=${seed}`)
fc.configureGlobal({ seed })

export default fc

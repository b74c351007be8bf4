/**
 * node dist/test/properties/append-seeds.js [--seeds N] [--from SEED] [--steps N] [--course appends|writes|all]
 *
 * Runs the append generator with N seeds in each course, and prints the seeds that fail. `--from SEED --seeds 1`
 * reproduces a failure exactly. Add such a seed to append.test.ts.
 */
import { parseArgs } from 'node:util'
import { runAppends, type AppendCourse } from '../helpers/appending.js'

const COURSES: AppendCourse['what'][] = ['appends', 'writes', 'all']

const { values } = parseArgs({
  options: {
    seeds: { type: 'string', default: '300' },
    from: { type: 'string', default: '1' },
    steps: { type: 'string', default: '150' },
    course: { type: 'string' },
  },
})
const [seeds, from, steps] = [values.seeds, values.from, values.steps].map(Number)
const courses = COURSES.filter((what) => (values.course ?? what) === what)
if (courses.length === 0 || ![seeds, from, steps].every((n) => Number.isInteger(n) && n > 0)) {
  console.error(`--seeds, --from and --steps take positive integers, and --course one of ${COURSES.join(', ')}`)
  process.exit(2)
}

for (const what of courses) {
  const failed: number[] = []
  for (let seed = from; seed < from + seeds; seed++) {
    try {
      runAppends(seed, { devices: 2 + (seed % 3), steps, settles: seed % 4 < 2, what })
    } catch (error) {
      failed.push(seed)
      const text = error instanceof Error ? error.message : String(error)
      console.log(seeds === 1 ? text : text.split('\n')[0])
    }
  }
  console.log(`${what}: ${seeds - failed.length} of ${seeds} seeds passed; failed: ${failed.join(' ') || 'none'}`)
  if (failed.length > 0) process.exitCode = 1
}

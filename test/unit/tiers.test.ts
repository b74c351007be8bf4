/** The core stays within its budget, and every listed test and script exists. */
import test from 'brittle'
import { existsSync } from 'node:fs'
import { CATALOG } from '../scripts/catalog.js'
import { batches, CORE, CORE_BUDGET_SECONDS } from '../tiers.js'
import { recordedTimes, SOURCES } from '../times.js'

const core = batches('core').flatMap(({ files }) => files)

test('the core fits its budget of CPU time', (t) => {
  const times = recordedTimes()
  const unrecorded = core.filter((file) => !times[file])
  t.alike(unrecorded, [], `record their times with: npm test -- --record ${unrecorded.join(' ')}`)
  const seconds = Math.round(core.reduce((sum, file) => sum + (times[file]?.cpu ?? 0), 0))
  t.ok(seconds <= CORE_BUDGET_SECONDS, `the core takes ${seconds} s of ${CORE_BUDGET_SECONDS} s`)
})

test('every file that the core names is in it', (t) => {
  t.alike(
    [...CORE].filter((file) => !core.includes(file)),
    [],
  )
})

test('every benchmark and soak in the catalog exists', (t) => {
  const files = Object.values(CATALOG).flatMap((scripts) => Object.values(scripts).map(({ file }) => file))
  t.alike(
    files.filter((file) => !existsSync(`${SOURCES}/${file}.ts`)),
    [],
  )
})

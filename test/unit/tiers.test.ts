/** The tiers stay within their budgets, and every listed test and script exists. */
import test from 'brittle'
import { existsSync } from 'node:fs'
import { CATALOG } from '../scripts/catalog.js'
import { batches, BUDGET_SECONDS, CORE, LONG, type Tier } from '../tiers.js'
import { recordedTimes, SOURCES } from '../times.js'

const filesOf = (tier: Tier): string[] => batches(tier).flatMap(({ files }) => files)
const times = recordedTimes()

test('every file of the full tier has a recorded time', (t) => {
  const unrecorded = filesOf('full').filter((file) => !times[file])
  t.alike(unrecorded, [], `record their times with: npm test -- --record ${unrecorded.join(' ')}`)
})

for (const tier of ['core', 'full'] as const) {
  test(`the ${tier} tier fits its budget of CPU time`, (t) => {
    const seconds = Math.round(filesOf(tier).reduce((sum, file) => sum + (times[file]?.cpu ?? 0), 0))
    t.ok(seconds <= BUDGET_SECONDS[tier], `it takes ${seconds} s of ${BUDGET_SECONDS[tier]} s`)
  })
}

test('every file that a tier names exists, and each tier includes the one below it', (t) => {
  const missing = (files: Iterable<string>, tier: Tier): string[] => {
    const included = new Set(filesOf(tier))
    return [...files].filter((file) => !included.has(file))
  }
  t.alike([missing(CORE, 'core'), missing(filesOf('core'), 'full'), missing(LONG, 'long')], [[], [], []])
})

test('every benchmark and soak in the catalog exists', (t) => {
  const files = Object.values(CATALOG).flatMap((scripts) => Object.values(scripts).map(({ file }) => file))
  t.alike(
    files.filter((file) => !existsSync(`${SOURCES}/${file}.ts`)),
    [],
  )
})

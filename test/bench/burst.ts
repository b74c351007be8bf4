/**
 * npm run bench -- burst: a short burst of small-file work just after the mount, on a warm mount, and after a rest, in
 * which a daemon drops its caches and shrinks its heap. Each figure is the median of several mounts.
 */
import { randomBytes } from 'node:crypto'
import { mkdtempSync, renameSync, unlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { sleep } from '../helpers/run.js'
import { median } from './report.js'
import { openTarget, type Target } from './targets.js'

const HELP = `npm run bench -- burst [OPTION...]
  --files N      are created, renamed and removed in a burst (500)
  --mounts N     of each target (3)
  --rest N       seconds of rest (600)
  --targets A,B  as for npm run bench (gocryptfs,dfs,dfs-on)`

/** After this many files, V8 has optimized the write path. */
const WARMING_FILES = 6000

const { values } = parseArgs({
  options: {
    files: { type: 'string', default: '500' },
    mounts: { type: 'string', default: '3' },
    rest: { type: 'string', default: '600' },
    targets: { type: 'string', default: 'gocryptfs,dfs,dfs-on' },
    help: { type: 'boolean', default: false },
  },
})
if (values.help) {
  console.log(HELP)
  process.exit(0)
}
const [files, mounts, restSec] = (['files', 'mounts', 'rest'] as const).map((name) => {
  const count = Number(values[name])
  if (!Number.isSafeInteger(count) || count < 1) throw new Error(`--${name} takes a whole number above 0`)
  return count
})
const names = values.targets.split(',')

/** Returns the milliseconds that the program took. */
async function burst(target: Target, count: number): Promise<number> {
  const dir = mkdtempSync(join(target.dir, 'burst-'))
  const startMs = performance.now()
  for (let i = 0; i < count; i++) writeFileSync(`${dir}/file-${i}`, randomBytes(4096))
  for (let i = 0; i < count; i++) renameSync(`${dir}/file-${i}`, `${dir}/renamed-${i}`)
  for (let i = 0; i < count; i++) unlinkSync(`${dir}/renamed-${i}`)
  const tookMs = performance.now() - startMs
  await target.catchUp?.()
  return tookMs
}

const results: { moment: string; name: string; tookMs: number }[] = []
const measure = async (moment: string, target: Target): Promise<void> =>
  void results.push({ moment, name: target.name, tookMs: await burst(target, files) })

const targets: Target[] = []
try {
  for (const name of Array.from({ length: mounts }, () => names).flat()) {
    const target = await openTarget(name, tmpdir())
    targets.push(target)
    await target.catchUp?.()
    await measure('just after the mount', target)
    await burst(target, WARMING_FILES)
    await measure('warm', target)
  }
  process.stderr.write(`resting for ${restSec} s\n`)
  await sleep(restSec * 1000)
  for (const target of targets) await measure(`after ${restSec} s of rest`, target)
} finally {
  for (const target of targets) await target.close()
}

console.log(`| ms for ${files} files | ${names.join(' | ')} |\n|---|${'---|'.repeat(names.length)}`)
for (const moment of new Set(results.map((one) => one.moment))) {
  const cells = names.map((name) =>
    median(results.filter((one) => one.moment === moment && one.name === name).map((one) => one.tookMs)).toFixed(0),
  )
  console.log(`| ${moment} | ${cells.join(' | ')} |`)
}

/**
 * npm run sim -- [--seeds N] [--seed S] [--crowded] [--away] [--newcomers] [--placed] [--race] [--kills] [--databases] [--copies] [--lines] [--removal] [--shifts [--mailbox]] [--many N] [--sparse] [--unhashed] [--unwatched] [--slow] [--retention SECONDS] [--auto] [--knobs real|NAME=VALUE,...] [--layers all|lower] [--settings fixed] [--counters low|high|short] [--units none|KIND,...] [--all] [--verbose]
 *
 * Runs N seeds from S on (default: 200 from 1); the first that fails ends it and is named.
 * With --away some devices are away for months, or for ever (runAway in scenario.ts).
 * With --newcomers devices join from a storage-only device while those that write are out of its reach (newcomers.ts).
 * With --placed chunks are on some devices and not on all, are dropped and let go of, and a device is gone for good (placed.ts).
 * With --copies devices are put back to older states, and cloned (copies.ts).
 * With --lines the same happens to three whole drives, whose programs add lines to the same files (lines.ts).
 * With --removal devices are removed while they and others write (removal.ts).
 * With --shifts no two full devices are ever connected, and a storage device passes everything on (shifts.ts).
 * With --shifts --mailbox a faulty mailbox takes the place of the storage device (mailbox-shifts.ts).
 * With --race all that collects garbage is raced by all that names chunks (race.ts).
 * With --kills processes are killed while programs write, among power cuts and full disks (kills.ts).
 * With --databases devices that meet in changing pairs use only the databases (databases.ts).
 * With --many N there are so many devices, of which ten write (many.ts).
 * With --sparse the devices of any other scenario keep few links, as if they were many.
 * With --unhashed snapshots lack the hashes of dropped entries, as on a drive with an older version of dfs.
 * With --unwatched nobody keeps asking for the status (status-watch.ts), as in the seeds that tests pin.
 * With --placed --slow whatever devices do every so often comes up to ten times late.
 * With --retention what was is kept for so long, and looked at.
 * With --auto the drive of any scenario starts with `retention auto`.
 * Each seed also draws the knobs, the layers, the settings, the counters and the units (variation.ts), unless --knobs, --layers, --settings, --counters or --units fixes them.
 * With --crowded programs get in each other's way as much as they can; with --all it goes on after a failure;
 * with --verbose everything that happens is printed. After SIGINT the seed that runs is the last.
 */
import { parseArgs } from 'node:util'
import { runCopies } from './copies.js'
import { runDatabases } from './databases.js'
import { runKills } from './kills.js'
import { runLines } from './lines.js'
import { runMailboxShifts } from './mailbox-shifts.js'
import { runMany } from './many.js'
import { runNewcomers } from './newcomers.js'
import { runPlaced } from './placed.js'
import { runRace } from './race.js'
import { runRemoval } from './removal.js'
import { run, runAway } from './scenario.js'
import { runShifts } from './shifts.js'
import { variationOf } from './variation.js'
import { withoutHashes } from './without-hashes.js'

const { values } = parseArgs({ options: { seeds: { type: 'string' }, seed: { type: 'string' }, verbose: { type: 'boolean' }, all: { type: 'boolean' }, crowded: { type: 'boolean' }, retention: { type: 'string' }, auto: { type: 'boolean' }, away: { type: 'boolean' }, newcomers: { type: 'boolean' }, copies: { type: 'boolean' }, lines: { type: 'boolean' }, removal: { type: 'boolean' }, shifts: { type: 'boolean' }, mailbox: { type: 'boolean' }, placed: { type: 'boolean' }, race: { type: 'boolean' }, kills: { type: 'boolean' }, databases: { type: 'boolean' }, slow: { type: 'boolean' }, unhashed: { type: 'boolean' }, unwatched: { type: 'boolean' }, sparse: { type: 'boolean' }, many: { type: 'string' }, knobs: { type: 'string' }, layers: { type: 'string' }, settings: { type: 'string' }, counters: { type: 'string' }, units: { type: 'string' } } })
const variation = { ...variationOf(values), isStatusWatched: !values.unwatched }
const first = Number(values.seed ?? 1)
const seeds = Number(values.seeds ?? (values.seed === undefined && !values.many ? 200 : 1))
const total: Record<string, number> = {}
let simulatedMs = 0
let events = 0
let failed = 0
const started = Date.now()
let isOver = false
process.once('SIGINT', () => { isOver = true })
let last = first - 1
for (let seed = first; seed < first + seeds && !isOver; seed++) {
  last = seed
  try {
    const r = await (values.many ? runMany.bind(null, Number(values.many)) : values.away ? runAway : values.newcomers ? runNewcomers : values.placed ? runPlaced : values.race ? runRace : values.kills ? runKills : values.databases ? runDatabases : values.copies ? runCopies : values.lines ? runLines : values.removal ? runRemoval : values.mailbox ? runMailboxShifts : values.shifts ? runShifts : run)(seed, { ...variation, ...(values.unhashed && { sabotage: withoutHashes }), isVerbose: values.verbose ?? false, isCrowded: values.crowded ?? false, isSlow: values.slow ?? false, hasAutoHistory: values.auto ?? false, isSparse: values.sparse ?? false, retentionMs: Number(values.retention ?? 0) * 1000 })
    simulatedMs += r.simulatedMs
    events += r.events
    for (const [what, n] of Object.entries({ ...r.counts, 'synced writes': r.synced })) total[what] = (total[what] ?? 0) + n
  } catch (e) {
    failed++
    console.error(`seed ${seed} failed: ${(e as Error).message}`)
    if (!values.all) break
  }
}
console.log(Object.entries(total).sort().map(([what, n]) => `${what} ${n}`).join(', '))
console.log(`${last - first + 1} seeds, ${failed} failed, ${events} events, ${(simulatedMs / 3_600_000).toFixed(1)} hours simulated in ${((Date.now() - started) / 1000).toFixed(1)} s`)
process.exitCode = failed > 0 ? 1 : 0

/**
 * Lists the test files and how each one is run. A file is named by its path below test/, without `.test.ts`.
 *
 *   quick   starts no process and no mount; load.ts enforces that
 *   core    the quick tier, and the system tests in CORE
 *   full    every file except those in LONG
 *   long    every file
 */
import { existsSync, readdirSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { recordedTimes, SOURCES, type Time } from './times.js'

export const BUILT = dirname(fileURLToPath(import.meta.url))

export type Tier = 'quick' | 'core' | 'full' | 'long'

interface Suite {
  /** The tier of its files, except those in OTHER_TIER. */
  isQuick: boolean
  /** The time after which a file counts as hung. */
  limitMinutes: number
  /** Files that share a process also share its loaded code and its threads. */
  filesPerProcess: number
}

const SUITES: Record<string, Suite> = {
  network: { isQuick: false, limitMinutes: 8, filesPerProcess: 6 },
  crash: { isQuick: false, limitMinutes: 8, filesPerProcess: 1 },
  posix: { isQuick: false, limitMinutes: 8, filesPerProcess: 1 },
  order: { isQuick: false, limitMinutes: 5, filesPerProcess: 3 },
  gateway: { isQuick: false, limitMinutes: 5, filesPerProcess: 8 },
  sim: { isQuick: false, limitMinutes: 10, filesPerProcess: 2 },
  unit: { isQuick: true, limitMinutes: 5, filesPerProcess: 4 },
  properties: { isQuick: true, limitMinutes: 5, filesPerProcess: 1 },
}
/** In the quick tier, this replaces the suite's `filesPerProcess`. */
const QUICK_FILES_PER_PROCESS = 24

/** Files that are not in the tier of their suite. */
const OTHER_TIER = new Set([
  // Not quick: they start processes or mounts.
  ...within('unit', 'aws-settings backends cli completion copy env-file etcd-client examples file-commands grown'),
  ...within('unit', 'journaled-writes launch-command other-version package path-argument private-interfaces'),
  ...within('unit', 'commands-page hostile-folder runner segments service three-way updating without-addon'),
  // Quick tier.
  ...within('order', 'address chain linearizable lock-table proposer submission-order'),
  ...within('sim', 'agreement chain fork own-log snapshot'),
])

/**
 * The CPU time that a tier may take, by times.json, which was recorded on an AMD EPYC. The full tier must end within 45
 * minutes on two cores, including the install. Make room for new tests instead of raising these.
 */
export const BUDGET_SECONDS = { core: 9 * 60, full: 45 * 60 }

/**
 * Slow tests of the browser, of NAT routers, of many devices, of pauses, of placement, of programs with strong order, of kills,
 * of restores, of lock files, of the history and of npm. The full tier has shorter tests of each.
 */
export const LONG = new Set([
  ...within('gateway', 'page-changes page-manage page-photos'),
  ...within('network', 'former-bytes history internet many npm-install pause placement running-copy staying'),
  'order/programs',
  ...within('crash', 'kill quota repack'),
  ...within('sim', 'kills lock-files placed'),
])

/** The system tests of the core, chosen by risk to data, plus a short test of each outside program and protocol. */
export const CORE = new Set([
  ...within('crash', 'acknowledged anew full-disk killed-mount power-cut reopen'),
  ...within('posix', 'fsrand kernel-files kernel-mount write-paths'),
  ...within('network', 'aside backup conflicts namespaces released-9a4394ee released-dfdd1394 released-stores'),
  ...within('network', 'released-02e6595a released-a25054bb released-rules link-faults resync-after-merge stress'),
  ...within('gateway', 'files page-typing s3 webdav'),
  ...within('unit', 'hostile-folder journaled-writes runner segments'),
  'order/drives',
  'sim/variation',
])

/** Tests of durability, and those that compare a mount with the disk's file system. Other files may work in memory. */
const ON_DISK = [
  ...within('crash', 'anew backend kill power-cut reopen'),
  ...within('posix', 'fsrand local-folders past-cache addon-reads write-paths'),
  ...within('unit', 'checkpoint journaled-writes mapped-sync redo segments'),
  'order/mounts',
  // These replace /dev, and with it /dev/shm.
  'network/service',
  'posix/mount-environments',
  'crash/bad-input-mount',
]

/**
 * Files that watch threads start or end, and the simulator, whose devices have no threads. The processes of all others
 * keep threads for the next drive.
 */
const NEW_THREADS = [...within('network', 'change link-thread'), 'sim/']

/** Files that drop the caches of the whole machine, which other tests observe. Nothing runs beside them. */
const ALONE = ['posix/fsrand', 'posix/local-folders', 'order/mounts']
/** A load that leaves no room for another file, however many processors there are. */
const FULL_LOAD = 1e6
/** Even a file that mostly waits needs a processor in bursts, such as when its daemons start. */
const MIN_LOAD = 0.4

/** A file that takes this long has its own process. The slowest start first, so that none delays the end. */
const SLOW_SECONDS = 60
/** However low the limit of its suite is, a file may take this many times as long as recorded. */
const HUNG_TIMES = 3
const TIMES = recordedTimes()

/** Files that one process loads, one after another. */
export interface Batch {
  files: string[]
  isQuick: boolean
  isOnDisk: boolean
  keepsThreads: boolean
  /** The number of processors that its files keep busy on average. */
  load: number
  /** The time limit for each file. */
  limitMinutes: number
}

/** The files of a tier that `isWanted` accepts, in batches, in the order in which they should start. */
export function batches(tier: Tier, isWanted: (file: string) => boolean = () => true): Batch[] {
  const all: Batch[] = []
  for (const [name, { limitMinutes, ...suite }] of Object.entries(SUITES)) {
    const filling = new Map<string, Batch>()
    for (const file of filesOf(name)) {
      const isQuick = suite.isQuick !== OTHER_TIER.has(file)
      const isInTier = { quick: isQuick, core: isQuick || CORE.has(file), full: !LONG.has(file), long: true }[tier]
      if (!isInTier || !isWanted(file)) continue
      const isOnDisk = ON_DISK.some((prefix) => file.startsWith(prefix))
      const keepsThreads = !NEW_THREADS.some((prefix) => file.startsWith(prefix))
      const isAlone = ALONE.includes(file)
      const kind = isAlone || slownessOf(file) > 0 ? file : `${isQuick} ${isOnDisk} ${keepsThreads}`
      let batch = filling.get(kind)
      if (!batch || batch.files.length >= (isQuick ? QUICK_FILES_PER_PROCESS : suite.filesPerProcess)) {
        batch = { files: [], isQuick, isOnDisk, keepsThreads, load: 0, limitMinutes }
        filling.set(kind, batch)
        all.push(batch)
      }
      batch.files.push(file)
      batch.load = isAlone ? FULL_LOAD : loadOf(batch.files)
      batch.limitMinutes = Math.max(batch.limitMinutes, Math.ceil((HUNG_TIMES * slownessOf(file)) / 60))
    }
  }
  return all.sort((a, b) => slownessOf(b.files[0]) - slownessOf(a.files[0]))
}

/** A file without a recorded time counts as keeping one processor busy. */
function loadOf(files: string[]): number {
  const total = (kind: keyof Time): number => files.reduce((sum, file) => sum + (TIMES[file]?.[kind] ?? 1), 0)
  return Math.max(total('cpu') / total('wall'), MIN_LOAD)
}

/** The recorded seconds of a slow file, and 0 for any other. */
function slownessOf(file: string): number {
  const seconds = TIMES[file]?.wall ?? 0
  return seconds >= SLOW_SECONDS ? seconds : 0
}

function filesOf(suite: string): string[] {
  return readdirSync(join(SOURCES, suite), { recursive: true, encoding: 'utf8' })
    .filter((name) => name.endsWith('.test.ts'))
    .map((name) => join(suite, name.replace(/\.test\.ts$/, '')))
    .filter((file) => existsSync(join(BUILT, `${file}.test.js`)))
    .sort()
}

function within(suite: string, names: string): string[] {
  return names.split(' ').map((name) => `${suite}/${name}`)
}

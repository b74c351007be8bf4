/** One seed of the soak: sets up three devices, lets two people work under troubles, and checks the result. */
import { mkdtempSync, realpathSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { removeAll } from '../../helpers/member.js'
import { DFS } from '../../helpers/mount.js'
import { need } from '../../helpers/programs.js'
import type { App } from './app.js'
import { checkPins, checkStores, checkTrees, differences } from './checks.js'
import { Database } from './databases.js'
import { Dice } from './dice.js'
import { Documents, PINS } from './documents.js'
import { ask, Household, SETTLE_MS, type Locks } from './household.js'
import { Journal } from './journal.js'
import { Logs } from './logs.js'
import { Person } from './person.js'
import { Repository } from './repository.js'
import { Ticks, TICKS } from './ticks.js'
import { Troubles, type Trouble } from './troubles.js'
import { Profile } from './profile.js'

/** A seed with no progress for this long has hung. This exceeds every timeout that has its own error message. */
const STALL_MS = 2 * SETTLE_MS + 30_000
const DIAGNOSIS_MS = 10_000
const LOG_LINES = 12

export interface SeedOptions {
  seed: number
  /** The number of program runs, on both devices together. Work continues until each trouble has also happened once. */
  steps: number
  locks: Locks
  troubles: readonly Trouble[]
  /** The path of dist/bin/dfs.js in another build of dfs. */
  program?: string
  /** Keeps the folder of a seed that fails. */
  keeps?: boolean
  /** Otherwise each daemon draws its knobs from the seed. */
  hasRealKnobs?: boolean
  onLine?: (line: string) => void
  signal?: AbortSignal
}

export interface SeedResult {
  faults: string[]
  /** For each app, how many commits or texts had to be found. */
  checked: Map<string, number>
  counts: Map<string, number>
  /** If there are faults: the journal, the state of the devices, and the ends of their logs. */
  diagnosis: string[]
  /** The folder, if it was kept. */
  folder?: string
}

export async function runSeed(options: SeedOptions): Promise<SeedResult> {
  need('sqlite3', 'git', 'vim', 'rsync', 'ip')
  const folder = mkdtempSync(join(realpathSync(tmpdir()), `dfs-apps-${options.seed}-`))
  const journal = new Journal(join(folder, 'journal'), options.onLine)
  const household = new Household((text) => journal.note(text))
  const checked = new Map<string, number>()
  const ending = new AbortController()
  try {
    await Promise.race([
      play(options, { folder, journal, household, checked, signal: ending.signal }),
      watch(journal, ending.signal, options.signal),
    ])
  } catch (error) {
    journal.fault((error as Error).message)
  }
  journal.close()
  ending.abort()
  const { faults, counts } = journal
  const hasFailed = faults.length > 0 && !options.signal?.aborted
  const diagnosis = hasFailed ? [...journal.lines, ...(await diagnose(household))] : []
  await household.close()
  if (hasFailed && options.keeps) return { faults, checked, counts, diagnosis, folder }
  await removeAll(folder)
  return { faults, checked, counts, diagnosis }
}

interface Stage {
  folder: string
  journal: Journal
  household: Household
  checked: Map<string, number>
  signal: AbortSignal
}

async function play(options: SeedOptions, { folder, journal, household, checked, signal }: Stage): Promise<void> {
  const dice = new Dice(options.seed)
  const ticks = new Ticks()
  const documents = new Documents(ticks, folder)
  const repository = new Repository()
  const apps: App[] = [documents, new Logs(), repository, new Database('delete'), new Database('wal'), new Profile()]
  await household.create(
    folder,
    options.locks,
    options.program ?? DFS,
    options.hasRealKnobs ? undefined : String(options.seed),
  )
  await ask(household.desktop, (drive) => drive.mkdir(TICKS))
  for (const app of apps) await app.prepare(household.desktop, dice)
  await household.settle()
  for (const pin of PINS) await ask(household.laptop, (drive) => drive.pin(pin))

  journal.note('work begins')
  const weighted = [...apps, documents, documents, repository, repository]
  const people = household.writers.map((member) => new Person(member, weighted, dice.fork(), journal))
  let stepsLeft = options.steps
  let hadAllTroubles = false
  const isOver = (): boolean => (stepsLeft <= 0 && hadAllTroubles) || signal.aborted
  const takeStep = (): boolean => {
    if (isOver()) return false
    stepsLeft--
    return true
  }
  const troubles = new Troubles({ household, people, ticks, dice: dice.fork(), journal })
  // After a fault that ends the seed early, programs must not stay open.
  signal.addEventListener('abort', () => people.forEach((person) => void person.pause()))
  const causeTroubles = async (): Promise<void> => {
    for (; !isOver(); hadAllTroubles = true) await troubles.round(options.troubles, isOver)
  }
  await Promise.all([causeTroubles(), ...people.map((person) => person.work(takeStep, signal))])
  await Promise.all(people.map((person) => person.pause()))

  await household.settle()
  if (await repository.unlock(household.desktop)) await household.settle()
  journal.note('all devices have synced')
  await checkPins(household, journal)
  const outcome = await checkTrees(household, folder, journal)
  for (const app of apps) {
    const verdict = await app.check(outcome)
    checked.set(app.name, verdict.checked)
    for (const fault of verdict.faults) journal.fault(fault)
  }
  await checkStores(household, journal)
  household.assertAlive()
}

/** Throws when the journal stops growing or the run is interrupted. */
async function watch(journal: Journal, ended: AbortSignal, interrupted: AbortSignal | undefined): Promise<void> {
  for (let lines = 0, grewMs = performance.now(); !ended.aborted; await sleep(200)) {
    if (interrupted?.aborted) throw new Error('interrupted')
    if (journal.lines.length > lines) [lines, grewMs] = [journal.lines.length, performance.now()]
    if (performance.now() - grewMs > STALL_MS) throw new Error(`nothing has happened for ${STALL_MS / 1000} s`)
  }
}

async function diagnose(household: Household): Promise<string[]> {
  const inTime = (lines: Promise<string[]>): Promise<string[]> =>
    Promise.race([lines.catch((error: Error) => [error.message]), sleep(DIAGNOSIS_MS, ['no answer'], { ref: false })])
  const parts = await Promise.all([
    inTime(differences(household)),
    ...household.all.map(async (member) => [
      `--- ${member.name}`,
      ...(await inTime(member.dfs('status').then((status) => [status.trim()]))),
      ...member.log.trim().split('\n').slice(-LOG_LINES),
    ]),
  ])
  return parts.flat()
}

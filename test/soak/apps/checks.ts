/** The checks of the devices at the end of a seed. Each app checks its own files in the outcome. */
import { readdirSync } from 'node:fs'
import { join, relative } from 'node:path'
import type { Member } from '../../helpers/member.js'
import { run } from '../../helpers/run.js'
import { until } from '../../helpers/until.js'
import type { Outcome } from './app.js'
import { PINS } from './documents.js'
import { ask, sharedListing, type Household } from './household.js'
import type { Journal } from './journal.js'
import { LOCAL_FOLDER } from './repository.js'

const PIN_WAIT_MS = 20_000

/** Must run before anything else reads the laptop's files, which would fetch them. */
export async function checkPins(household: Household, journal: Journal): Promise<void> {
  const { desktop, laptop, links } = household
  const present: string[] = []
  // An interrupted save can leave a document without its name.
  for (const pin of PINS) if ((await run('test', ['-e', desktop.at(pin)])).code === 0) present.push(pin)
  await until(
    'the laptop fetches what is pinned',
    () =>
      ask(laptop, async (drive) => {
        for (const pin of present) if ((await drive.locality(pin)).bytesElsewhere > 0) return false
        return true
      }),
    { limitMs: PIN_WAIT_MS },
  ).catch((error: Error) => journal.note(error.message))
  await ask(laptop, (drive) => drive.evict('/'))
  links.cut(laptop.name, 'reset')
  // A new mount has nothing in the kernel's page cache.
  await household.stop(laptop)
  await household.start(laptop)
  for (const pin of present) {
    const { code, stdout, stderr } = await run('diff', ['-rq', desktop.at(pin), laptop.at(pin)])
    if (code !== 0) journal.fault(`the pinned ${pin} does not read offline: ${stdout}${stderr}`.trim())
  }
  await household.connected()
}

/** Copies both mounts into `folder`, checks that they are equal, and returns the desktop's copy. */
export async function checkTrees(household: Household, folder: string, journal: Journal): Promise<Outcome> {
  const [first, second] = await Promise.all(
    household.writers.map(async (member) => {
      const dir = join(folder, `${member.name}-files`)
      const { code, stderr } = await run('cp', ['-r', member.dir, dir])
      if (code !== 0) journal.fault(`${member.name} cannot read all files: ${stderr.trim()}`)
      const conflicts = await ask(member, (drive) => drive.conflicts())
      return { dir, copies: conflicts.map(({ aside }) => aside.path.toString().slice(1)) }
    }),
  )
  const { code, stdout } = await run('diff', ['-rq', '-x', LOCAL_FOLDER, first.dir, second.dir])
  if (code !== 0) journal.fault(`the contents differ: ${stdout.trim()}`)
  journal.note(`dfs conflicts lists ${first.copies.join(', ') || 'nothing'}`)
  if (first.copies.join() !== second.copies.join()) {
    journal.fault(`the laptop lists other conflicts than the desktop: ${second.copies.join(', ')}`)
  }
  const files = readdirSync(first.dir, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map((entry) => relative(first.dir, join(entry.parentPath, entry.name)))
  return { dir: first.dir, files, copies: new Set(first.copies) }
}

export async function checkStores(household: Household, journal: Journal): Promise<void> {
  for (const member of household.all) {
    const compare = member === household.writers[0]
    const { problems, comparisons = [] } = await ask(member, (drive) => drive.fsck({ data: true, compare }))
    for (const { name, result, reason } of comparisons)
      if (result === 'skipped') journal.fault(`${name} cannot be compared: ${reason}`)
    if (problems.length > 0) journal.fault(`fsck on ${member.name}: ${JSON.stringify(problems.slice(0, 3))}`)
  }
}

/** The lines in which the mounts' listings differ, with the daemon's own view, which reveals a stale kernel cache. */
export async function differences({ writers }: Household): Promise<string[]> {
  const listings = await Promise.all(writers.map(async (member) => (await sharedListing(member)).split('\n')))
  const describe = async (member: Member, line: string): Promise<string> => {
    const view = await ask(member, (drive) => drive.lstat(line.slice(1, line.indexOf('|')) || '/')).then(
      ({ size, mtimeMs, ctimeMs, nlink }) => JSON.stringify({ size, mtimeMs, ctimeMs, nlink }),
      String,
    )
    return `only ${member.name} lists ${line}; its daemon says ${view}`
  }
  return Promise.all(
    writers.flatMap((member, i) =>
      listings[i]
        .filter((line) => !listings[1 - i].includes(line))
        .slice(0, 8)
        .map((line) => describe(member, line)),
    ),
  )
}

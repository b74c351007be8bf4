/** Enumerates all short scripts on two devices, and plays each under every legal schedule of finality. */
import type { Build } from './build.js'
import type { Traits } from './device.js'
import { parse, playing, replay, type Schedule, type Script } from './play.js'
import { Witness } from './witness.js'

/** After `start`, the devices sync. Each further step is a pull, or one of `calls` on either device. */
export interface Family {
  start: string
  /** Steps that follow that sync. */
  unsynced?: string
  calls: string
}

const FILE = '1 create f &, 1 write f 1'

export const FAMILIES: Record<string, Family> = {
  saves: { start: FILE, calls: 'write f, mv f f~, create f, rm f~, ln f f~, rm f' },
  exchanges: {
    start: `2 create tmp &, 2 write tmp, ${FILE} &, 1 create tmp &, 1 write tmp &, 1 swap tmp f`,
    calls: 'write f, swap tmp f, mv tmp f, rm tmp',
  },
  backups: {
    start: `${FILE}, 1 sync, 1 mv f f~ &, 1 create f &, 1 write f, 2 patch f`,
    calls: 'mv 0 g, mv f~ g, rm g, write f~',
  },
  logs: { start: '1 create f &, 1 append f', calls: 'append f, patch f, download f, empty f, rm f' },
  'new-logs': { start: '1 create f &, 1 append f &, 1 mv f f.1', calls: 'create f, append f, mv f f.1, append f.1' },
  'private-logs': {
    start: '1 mkprivate d',
    unsynced: '1 create d/f &, 1 append d/f, 2 create d/f',
    calls: 'append d/f, mv d/f f, ln d/f f, append f, rm d/f',
  },
  choices: { start: `${FILE}, 1 sync, 1 write f 2, 2 write f 3`, calls: 'rm 0, rm f, mv 0 f, write f 2, patch 0' },
  journals: {
    start: '1 create f-wal &, 1 write f-wal',
    calls: 'create f-wal, patch f-wal, rm f-wal, mv f-wal g-wal',
  },
  'open-files': {
    start: `${FILE}, 1 sync, 1 write f 2, 2 write f 3, 1 sync, 1 open 0, 2 open f`,
    calls: 'write f 2, rm f, append @, ln @ g',
  },
  moves: { start: FILE, calls: 'mv f g, mv f f~, create g, write g 1, rm g' },
  unnamed: { start: `${FILE}, 1 tmpfile, 2 tmpfile`, calls: 'append @, ln @ g, mv g f, patch f' },
  'private-folders': {
    start: `${FILE} &, 1 mkprivate e`,
    calls: 'mkdir d, mkprivate d, chmod d 0o755, mv f e/f, mv f g, chmod e 0o755',
  },
  'private-files': {
    start: `${FILE}, 1 sync, 1 write f 2, 2 write f 3`,
    calls: 'chmod f 0o600, chmod f 0o755, write f, mv 0 g, chmod 0 0o644',
  },
  'private-saves': {
    start: `${FILE} &, 1 create g &, 1 write g &, 1 mkprivate d`,
    calls: 'chmod f 0o600, share f 5, write f, mv g f, mv f d/f, create f',
  },
  repacks: {
    start: `${FILE} &, 1 download f &, 1 download f`,
    calls: 'repack f, patch f, shorten f, rm f, mv f g',
  },
  'repacked-logs': {
    start: '1 create f &, 1 append f &, 1 append f &, 1 append f',
    calls: 'repack f 2, append f, patch f, shorten f, rm f',
  },
  folders: { start: '1 mkdir d &, 1 mkdir e', calls: 'mkdir d, rm d, create d/f, rm d/f, mv d e/d, mv e d/e' },
  'private-namesakes': {
    start: '1 mkdir e',
    unsynced: '1 mkdir d, 2 mkprivate d &, 2 create d/f &, 2 write d/f',
    calls: 'chown d 5, chmod d 0o750, share d 6, create d/g, mv d e/d',
  },
  namesakes: {
    start: '1 mkdir e',
    unsynced: '1 mkdir d &, 1 mkdir d/s &, 1 create d/f, 2 mkdir d &, 2 create d/f &, 2 append d/f',
    calls: 'append d/f, mkdir d/s, rm d/f, mv d/f d/s/f, mv d e/d',
  },
}

export function startOf({ start, unsynced }: Family): Script {
  return [...parse(start), '1 sync', ...(unsynced ? parse(unsynced) : [])]
}

/** Walks through all sequences of choices, one sequence for each run. */
class Choices {
  readonly #made: { choice: number; last: number }[] = []
  #at = 0
  isExhausted = false

  /** A number from 0 to `last`. */
  choose(last: number): number {
    return (this.#made[this.#at++] ??= { choice: 0, last }).choice
  }

  next(): void {
    const made = this.#made
    made.length = made.findLastIndex(({ choice, last }) => choice < last) + 1
    if (made.length > 0) made.at(-1)!.choice++
    else this.isExhausted = true
    this.#at = 0
  }
}

/**
 * Throws if a device ends with another tree than the plain replay under some schedule. Returns the number of runs, or 0
 * if the last step is not possible. Nothing becomes final during `start`.
 */
export function checkSchedules(start: Script, script: Script, build?: Build): number {
  const traits: Traits[] = [{ build }, { build, logs: [0, 4, 3, 2, 1], restarts: true }]
  /** For each content of the logs that has occurred. */
  const replays = new Map<string, string[]>()
  let runs = 0
  const run = (schedule: Schedule): boolean =>
    playing(traits, (play) => {
      for (const step of start) play.step(step)
      play.schedule = schedule
      if (!script.map((step) => play.step(step)).at(-1) && runs === 0) return false
      // The merge may apply the last op again, and so hide that its author got another result.
      if (runs++ === 0) play.check(play.devices[parseInt(script.at(-1)!) - 1])
      play.meet()
      const { entries } = play.devices[0]
      const logs = entries.map(({ key, ops }) => `${key} ${ops.toString('hex')}`).join()
      if (!replays.has(logs)) replays.set(logs, replay(entries, { build }))
      for (const d of play.devices) play.check(d, replays.get(logs))
      return true
    })
  // Devices affect each other only through their entries. While no schedule changes those, each device can go through
  // its own schedules. Otherwise all pairs of schedules are needed.
  const own = [new Choices(), new Choices()]
  while (replays.size <= 1 && own.some(({ isExhausted }) => !isExhausted)) {
    if (!run((device, ways) => own[device - 1].choose(ways))) return 0
    for (const choices of own) choices.next()
  }
  for (const both = new Choices(); replays.size > 1 && !both.isExhausted; both.next())
    run((_, ways) => both.choose(ways))
  return runs
}

/**
 * Throws if the script loses or exposes a write. Returns 1, or 0 if the last step is not possible. One run is enough,
 * because all schedules give the same tree.
 */
export function checkMarkers(start: Script, script: Script, build?: Build): number {
  return playing([{ build }, { build }], (play) => {
    const witness = (play.witness = new Witness())
    if (![...start, ...script].map((step) => play.step(step)).at(-1)) return 0
    play.meet()
    witness.checkLoss(play.devices[0])
    return 1
  })
}

export interface Enumerated {
  scripts: number
  runs: number
  failures: string[]
}

/** Checks all scripts of a family that have up to `depth` steps. A check returns its number of runs, as `checkSchedules`. */
export function enumerate(family: Family, depth: number, check: (start: Script, script: Script) => number): Enumerated {
  const start = startOf(family)
  const steps = [1, 2].flatMap((d) => [...parse(family.calls), `pull ${3 - d}`].map((call) => `${d} ${call}`))
  const result: Enumerated = { scripts: 0, runs: 0, failures: [] }
  const visit = (script: Script): void => {
    try {
      const runs = check(start, script)
      if (runs === 0) return
      result.scripts++
      result.runs += runs
    } catch (error) {
      result.failures.push(`${script.join(', ')}: ${(error as Error).message}`)
      return
    }
    if (script.length < depth) for (const step of steps) visit([...script, step])
  }
  for (const step of steps) visit([step])
  return result
}

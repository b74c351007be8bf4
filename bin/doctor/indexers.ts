/** A desktop search reads every file, so on a device with a cache it downloads the whole drive. */
import { execFileSync } from 'node:child_process'
import { access } from 'node:fs/promises'
import { homedir } from 'node:os'
import { join, resolve } from 'node:path'
import type { DriveStatus } from '../../lib/api.js'
import { expandHome } from '../../lib/config.js'
import { isWithin } from '../../lib/util/mount-table.js'
import { readNote } from '../../lib/util/note-file.js'
import { orElse, processFolders } from '../../lib/util/processes.js'
import { within } from '../../lib/util/wait.js'
import { ok, skipped, WAIT_MS, warning, type Outcome } from './check.js'

interface Indexer {
  name: string
  /** Matches /proc/PID/comm, which has at most 15 characters. */
  process: RegExp
  fix: string
  reads(mountpoint: string, what: 'names' | 'contents'): Promise<boolean>
}

const configFile = (name: string): string =>
  readNote(join(process.env.XDG_CONFIG_HOME || join(homedir(), '.config'), name))
const valueIn = (text: string, key: string): string | undefined =>
  new RegExp(`^${key}(?:\\[\\$e\\])? *= *(.*)$`, 'm').exec(text)?.[1].trim()

const INDEXERS: Indexer[] = [
  {
    name: "GNOME's search (LocalSearch or Tracker)",
    process: /^(tracker-miner-f|localsearch-3)/,
    fix: 'Create an empty file named .trackerignore in the top folder of the drive.',
    async reads(dir) {
      if (
        await within(
          WAIT_MS,
          access(join(dir, '.trackerignore')).then(
            () => true,
            () => false,
          ),
        )
      )
        return false
      return covers(
        dir,
        trackerFolders('index-recursive-directories') ?? ['~'],
        trackerFolders('ignored-directories') ?? [],
      )
    },
  },
  {
    name: "KDE's search (Baloo)",
    process: /^baloo_file/,
    fix: 'Run `balooctl6 config add excludeFolders MOUNTPOINT` (in Plasma 5, `balooctl`).',
    async reads(dir, what) {
      const value = (key: string): string | undefined => valueIn(configFile('baloofilerc'), key)
      if (value('Indexing-Enabled') === 'false') return false
      if (what === 'contents' && value('only basic indexing') === 'true') return false
      return covers(dir, (value('folders') ?? '~').split(','), value('exclude folders')?.split(',') ?? [])
    },
  },
  {
    name: 'Recoll',
    process: /^recollindex/,
    fix: 'Add the mount point to skippedPaths in recoll.conf.',
    async reads(dir) {
      const text = readNote(join(process.env.RECOLL_CONFDIR || join(homedir(), '.recoll'), 'recoll.conf')).replaceAll(
        '\\\n',
        ' ',
      )
      const list = (key: string): string[] | undefined =>
        valueIn(text, key)
          ?.match(/"[^"]*"|\S+/g)
          ?.map((word) => word.replaceAll('"', ''))
      return covers(dir, list('topdirs') ?? ['~'], list('skippedPaths') ?? [])
    },
  },
]

export async function checkIndexers(status: Pick<DriveStatus, 'cache' | 'mountpoints'> | undefined): Promise<Outcome> {
  if (!status?.mountpoints.length) return skipped('The drive is not mounted.')
  if (status.cache.limitBytes === null) return ok('This device keeps all files, so a desktop search downloads nothing.')
  const found = await runningIndexers(
    status.mountpoints.map(({ dir }) => dir),
    'contents',
  )
  if (found.length === 0) return ok('No running desktop search reads the mount.')
  return warning(
    `${found.map(({ name }) => name).join(' and ')} may download the whole drive in order to index it.`,
    found.map(({ fix }) => fix).join(' '),
  )
}

/** The desktop searches that are running, and read the names or the contents of the files in one of `mountpoints`. */
export async function runningIndexers(mountpoints: readonly string[], what: 'names' | 'contents'): Promise<Indexer[]> {
  const running = processFolders().map((folder) => readNote(`${folder}/comm`))
  const found: Indexer[] = []
  for (const indexer of INDEXERS.filter(({ process }) => running.some((name) => process.test(name))))
    if ((await Promise.all(mountpoints.map((dir) => indexer.reads(dir, what)))).includes(true)) found.push(indexer)
  return found
}

/** The rule for the deepest folder decides. */
function covers(dir: string, included: string[], excluded: string[]): boolean {
  const [ins, outs] = [included, excluded].map((list) =>
    list
      .map((one) => expandHome(one))
      .filter((one) => one.startsWith('/'))
      .map((one) => resolve(one)),
  )
  const depth = (list: string[]): number =>
    Math.max(0, ...list.filter((one) => isWithin(dir, one)).map(({ length }) => length))
  return depth(ins) > depth(outs) || ins.some((one) => one !== dir && isWithin(one, dir))
}

/** Undefined if the setting cannot be read. Names such as &DOCUMENTS stand for the folders in user-dirs.dirs. */
function trackerFolders(key: string): string[] | undefined {
  const args = ['get', 'org.freedesktop.Tracker3.Miner.Files', key]
  const list = orElse(undefined, () => execFileSync('gsettings', args, { timeout: WAIT_MS, stdio: 'pipe' }).toString())
  const userFolder = (name: string): string =>
    valueIn(configFile('user-dirs.dirs'), `XDG_${name}_DIR`)?.replaceAll('"', '') ?? ''
  return list === undefined
    ? undefined
    : [...list.matchAll(/(['"])(.*?)\1/g)].map(([, , one]) => (/^&\w+$/.test(one) ? userFolder(one.slice(1)) : one))
}

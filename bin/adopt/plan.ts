/** Works out what `dfs adopt` will do, and refuses what would do harm, before anything is changed. Paths are in Latin-1. */
import { constants, readlinkSync, statSync, type Stats } from 'node:fs'
import { posix } from 'node:path'
import { fail, ifThere } from '../../lib/errors.js'
import { listOf } from '../../lib/status/wording.js'
import { bytesOf, latin1Of, shown } from '../../lib/util/latin1-paths.js'
import { checkLocalPath } from '../../lib/transfer/local-checks.js'
import type { Skip } from '../../lib/transfer/pairs.js'
import { DOT_DFS, TEMPORARY } from '../../lib/tree/system-folder.js'
import { isWithin, mountOf, readMountTable, type Mount } from '../../lib/util/mount-table.js'
import { whoHolds } from '../../mount/mount-users.js'
import { pathOf } from '../arguments.js'
import { usage, type Context } from '../context.js'
import { formatBytes } from '../output.js'
import { checkSource } from '../update.js'
import { whyNeededEarly } from './login-paths.js'
import { moveContents, requireShown, type Adoption, type AdoptWishes, type Kept, type Replacement } from './move.js'
import { readOrigins } from './origins.js'
import { allows, entryAt, entryPath, linkedFolder, privateMode, word } from './places.js'
import { survey, type Survey } from './survey.js'
import { diskSize } from '../../lib/util/disk-size.js'

export type Plan = Adoption &
  (
    | { step: 'none' }
    /** The folder is missing here, as after a crash just before the symlink was made. */
    | { step: 'link' }
    | {
        step: 'move'
        /** Whether the drive has the folder already. */
        isJoining: boolean
        size: Pick<Survey, 'files' | 'bytes'>
        /** Present if only the folders above it keep the folder private. */
        lowerMode: number | undefined
        /** The files that are already known to stay. */
        kept: Kept[]
        replacing: Replacement[]
        warnings: string[]
      }
  )

/** A move would take the other files away from the program or the drive that uses these. */
const BLOCKING = new Set<Skip['reason']>(['needed', 'synced', 'in-use'])

export async function planAdoptions(
  context: Context,
  folders: readonly string[],
  mounts: readonly Mount[],
  wishes: AdoptWishes,
): Promise<Plan[]> {
  const mount = mounts.find(({ path }) => allows(path, constants.W_OK))
  if (!mount) throw fail('EROFS', `you cannot write to ${shown(mounts[0].path)}; mount the drive with write access`)
  const all = [...new Set(folders.map(entryPath))].map((path): Adoption => {
    const name = nameFor(context, path, wishes)
    return { path, name, target: posix.join(mount.path, name) }
  })
  for (const adoption of all) refuseOverlap(adoption, all)
  const plans: Plan[] = []
  for (const adoption of all) {
    const { path, name } = adoption
    await checkLocalPath(bytesOf(posix.dirname(path)), { store: context.config.store, isSource: false })
    const stats = entryAt(path)
    if (stats?.isSymbolicLink()) {
      plans.push({ ...adoption, target: await adoptedTarget(adoption, mounts, wishes), step: 'none' })
      continue
    }
    const why = whyNeededEarly(path)
    if (why) throw usage(`${shown(path)} ${why}${why.includes(';') ? '' : '; leave it outside of the drive'}`)
    if (stats) await checkFolder(context, path, stats, mount, wishes)
    if (['.', '..', DOT_DFS.toString()].includes(name) || /^$|\//.test(name) || name.startsWith(TEMPORARY))
      throw usage(`a folder of the drive cannot be named "${shown(name)}"; choose another name with --as NAME`)
    const isJoining = await checkTarget(context, adoption, wishes)
    if (!stats && (!isJoining || !entryAt(posix.dirname(path))))
      throw fail('ENOENT', `${shown(path)}: no such folder; check the path`)
    if (!allows(posix.dirname(path), constants.W_OK))
      throw fail('EACCES', `cannot put a symlink at ${shown(path)}; you need write permission for the folder above it`)
    if (!stats) {
      plans.push({ ...adoption, step: 'link' })
      continue
    }
    const { kept, replacing } = await moveContents(context, adoption, { ...wishes, dryRun: true }, false)
    refuseBlocked(adoption, kept)
    const found = await survey(path, await neighborsOf(context, adoption, all, mounts), context.signal)
    const targets = mounts.map((one) => posix.join(one.path, name))
    const mode = await privateMode(path, targets)
    const warnings = [...risksOf(found, wishes), ...(await warningsOf(context, path, found))]
    const lowerMode = mode === (stats.mode & 0o7777) ? undefined : mode
    plans.push({ ...adoption, step: 'move', isJoining, size: found, lowerMode, kept, replacing, warnings })
  }
  return plans
}

/** A repeated command continues under the name with which it began. */
function nameFor({ config }: Context, path: string, wishes: AdoptWishes): string {
  if (wishes.as !== undefined) return latin1Of(pathOf(wishes.as))
  return readOrigins(config.store).find((origin) => origin.path === path)?.name ?? posix.basename(path)
}

function refuseOverlap(one: Adoption, all: readonly Adoption[]): void {
  for (const other of all.filter((adoption) => adoption !== one)) {
    if (isWithin(one.path, other.path))
      throw usage(`${shown(one.path)} is inside ${shown(other.path)}; name only one of them`)
    if (one.name === other.name)
      throw usage(
        `${shown(one.path)} and ${shown(other.path)} would be mixed in ${shown(one.target)}; adopt one of them separately, with --as NAME`,
      )
  }
}

/** Throws unless the symlink at `path` leads into the drive. */
async function adoptedTarget({ path, name }: Adoption, mounts: readonly Mount[], wishes: AdoptWishes): Promise<string> {
  const target = await linkedFolder(path, mounts)
  if (target === undefined)
    throw usage(
      `${shown(path)} is a symlink to ${readlinkSync(bytesOf(path))}, which is not a folder of the mounted drive; adopt the folder that it leads to, or remove the symlink if that is gone`,
    )
  if (wishes.as !== undefined && posix.basename(target) !== name)
    throw usage(`${shown(path)} already leads to ${shown(target)}; leave out --as`)
  return target
}

async function checkFolder(
  context: Context,
  path: string,
  stats: Stats,
  mount: Mount,
  { force }: AdoptWishes,
): Promise<void> {
  if (!stats.isDirectory()) throw fail('ENOTDIR', `${shown(path)} is not a folder; use dfs put --move for a file`)
  await checkSource(context, bytesOf(path), { move: true, force })
  const table = (await readMountTable()) ?? []
  const own = mountOf(table, path)
  if (own?.path === path)
    throw usage(`${shown(path)} is a mount point, which a symlink cannot replace; name the folders in it`)
  const inner = own && posix.join(own.root, posix.relative(own.path, path))
  const bound = inner && table.find(({ device, root }) => device === own.device && isWithin(root, inner))
  if (bound)
    throw usage(`${shown(bound.path)} is a bind mount from ${shown(path)}, and would be empty; unmount it first`)
  const isShownToOwner = mount.options?.some((option) => option === 'allow_other' || option === `user_id=${stats.uid}`)
  if (stats.uid !== process.geteuid!() && (process.geteuid!() !== 0 || !isShownToOwner))
    throw usage(`${shown(path)} belongs to another user; let that user mount a drive and adopt the folder`)
}

/** Returns whether the drive has the folder already. */
async function checkTarget(context: Context, adoption: Adoption, wishes: AdoptWishes): Promise<boolean> {
  const { path, name, target } = adoption
  const there = await ifThere((await context.drive()).lstat(bytesOf(`/${name}`)))
  if (!there && !entryAt(target)) return false
  await requireShown(context, adoption)
  const origins = readOrigins(context.config.store).filter((origin) => origin.name === name)
  if (wishes.as === undefined && origins.length > 0 && !origins.some((origin) => origin.path === path))
    throw usage(
      `${shown(target)} has the files of ${shown(origins[0].path)}; choose another name with --as NAME, or add --as ${word(name)} to mix the two folders`,
    )
  return true
}

/** Throws if one of the files that a move would keep rules out the whole adoption. */
function refuseBlocked(adoption: Adoption, kept: readonly Kept[]): void {
  const isTop = ({ path }: Kept): boolean => path === adoption.path
  const blocking = kept.find((one) => BLOCKING.has(one.reason) || (isTop(one) && one.reason !== 'differs'))
  if (!blocking) return
  const advice = blocking.reason === 'in-use' ? 'close that program first' : 'move it elsewhere first'
  const text = `cannot adopt ${shown(adoption.path)}${isTop(blocking) ? '' : ` because of ${shown(blocking.path)}`}: ${blocking.text}`
  throw fail(
    blocking.reason === 'in-use' ? 'EBUSY' : 'USAGE',
    text.includes(';') || isTop(blocking) ? text : `${text}; ${advice}`,
  )
}

/** The folders beside this one that are adopted under their own names, or are about to be. */
async function neighborsOf(
  { config }: Context,
  { path }: Adoption,
  all: readonly Adoption[],
  mounts: readonly Mount[],
): Promise<Set<string>> {
  const isBeside = (other: Pick<Adoption, 'path' | 'name'>): boolean =>
    other.path === posix.join(posix.dirname(path), other.name)
  const names = new Set(all.filter(isBeside).map(({ name }) => name))
  for (const origin of readOrigins(config.store).filter(isBeside))
    if (await linkedFolder(origin.path, mounts)) names.add(origin.name)
  return names
}

/** Throws USAGE for the first risk, unless the user has accepted them. */
function risksOf({ keys, leavingLinks }: Survey, { force }: AdoptWishes): string[] {
  const risks = [
    keys.length > 0 && `a key is of no use inside its drive, and there is one in ${listed(keys)}; move it elsewhere`,
    leavingLinks.length > 0 &&
      `relative symlinks that lead out of the folder would break: ${listed(leavingLinks)}; make them absolute, or adopt the folders that they lead to as well`,
  ].filter((risk) => risk !== false)
  if (risks.length > 0 && !force) throw usage(`${risks[0]}, or add --force`)
  return risks
}

async function warningsOf({ config }: Context, path: string, { hardLinks, bytes }: Survey): Promise<string[]> {
  const users = (await whoHolds(shown(path))).filter(({ pid }) => pid !== process.pid)
  const { freeBytes } = diskSize(config.store)
  const isOtherDisk = statSync(config.store).dev !== statSync(bytesOf(path)).dev
  return [
    hardLinks.length > 0 &&
      `hard links to files outside of the folder will become separate copies: ${listed(hardLinks)}`,
    users.length > 0 &&
      `${shown(path)} is in use by ${listOf(users.map(({ command, pid }) => `${command} (process ${pid})`))}; afterwards, restart programs, and cd into the folder again in shells`,
    isOtherDisk &&
      bytes > freeBytes &&
      `${shown(path)} may not fit: the disk of the store has only ${formatBytes(freeBytes)} free`,
  ].filter((warning) => warning !== false)
}

function listed(paths: readonly string[]): string {
  return listOf(paths.map(shown))
}

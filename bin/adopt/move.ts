/** Moves the contents of a folder into the drive, and puts a symlink in its place. Paths are in Latin-1. */
import { readdirSync, rmdirSync } from 'node:fs'
import { posix } from 'node:path'
import { codeOf, fail, ifThere } from '../../lib/errors.js'
import { HostFiles } from '../../lib/transfer/host.js'
import { bytesOf, latin1Of, shown } from '../../lib/util/latin1-paths.js'
import type { Skip } from '../../lib/transfer/pairs.js'
import { fsyncPath } from '../../lib/util/fsync-path.js'
import { DFS_TYPE } from '../../lib/util/in-drive.js'
import { mountOf, readMountTable } from '../../lib/util/mount-table.js'
import { orElse } from '../../lib/util/processes.js'
import { usage, type Context } from '../context.js'
import { intoDrive, type Copying } from '../update.js'
import { putsXattr } from '../xattrs.js'
import { entryAt } from './places.js'

/** Files that appear during a move need another one. A program that keeps creating them must not hold us forever. */
const MAX_MOVES = 3

export interface Adoption {
  /** The folder on this machine. */
  path: string
  /** Its name in the root of the drive. */
  name: string
  /** That folder of the drive, in a mount. */
  target: string
}

export interface AdoptWishes {
  as?: string
  update?: boolean
  keepBoth?: boolean
  force?: boolean
  dryRun?: boolean
}

export type Kept = Skip & { path: string }

/** A file that a dry run expects to replace the drive's version. */
export interface Replacement {
  path: string
  /** False if the two could not be compared without a download. */
  isCertain: boolean
}

export interface Moved {
  removed: number
  replaced: string[]
  kept: Kept[]
}

export function copying(context: Context, parts: Pick<Copying, 'modeMask' | 'keepsXattr'>): Copying {
  return {
    ...parts,
    isRecursive: true,
    keepOwners: process.geteuid!() === 0,
    signal: context.signal,
    onXattrsLost: (why) => context.notice(`${why}; skipping this attribute and others like it`),
  }
}

/** Does what `dfs put -r --move PATH/ /NAME` does. */
export async function moveContents(
  context: Context,
  { path, name }: Adoption,
  { update, force, dryRun }: AdoptWishes,
  isHeld: boolean,
): Promise<{ removed: number; kept: Kept[]; replacing: Replacement[] }> {
  const source = bytesOf(`${path}/`)
  const copy = copying(context, { modeMask: 0o7777, keepsXattr: putsXattr })
  const job = { sources: [{ path: source, name: source }], target: bytesOf(`/${name}`), copy, isHeld }
  const kept: Kept[] = []
  const replacing: Replacement[] = []
  const { removed = 0 } = await intoDrive(
    context,
    job,
    { move: true, update, force, dryRun },
    {
      onSkip: (file, skip) => kept.push({ ...skip, path: posix.resolve(latin1Of(file)) }),
      async onPlanned(file, effect) {
        if (effect !== 'add') replacing.push({ path: posix.resolve(latin1Of(file)), isCertain: effect === 'replace' })
      },
    },
  )
  return { removed, kept, replacing }
}

/** Moves the folder, and removes it once it is empty. It has been removed unless something is `kept`. */
export async function moveFolder(
  context: Context,
  adoption: Adoption,
  wishes: AdoptWishes,
  isHeld: boolean,
): Promise<Moved> {
  const { path } = adoption
  const replaced: string[] = []
  let removed = 0
  for (let moves = 0; moves < MAX_MOVES; moves++) {
    // The move would follow a symlink, such as that of a second `dfs adopt`, and take the drive's files for its sources.
    if (!entryAt(path)?.isDirectory())
      throw fail('EBUSY', `another program has replaced ${shown(path)}; run the same command again`)
    // An update would also give equal files the times of this copy, which are often only those of copying it.
    let moved = await moveContents(context, adoption, { ...wishes, update: false }, isHeld)
    removed += moved.removed
    if (wishes.update && moved.kept.length > 0) {
      const differing = moved.kept
      moved = await moveContents(context, adoption, wishes, isHeld)
      removed += moved.removed
      replaced.push(...replacedAmong(differing, moved.kept))
    }
    if (moved.kept.length > 0) return { removed, replaced, kept: moved.kept }
    await requireShown(context, adoption)
    if (removeIfEmpty(path)) return { removed, replaced, kept: [] }
  }
  const text = 'it is new, temporary, or in a folder that you may not write to'
  const names = readdirSync(bytesOf(path), 'latin1')
  const left = names.length > 0 ? names.map((name) => `${path}/${name}`) : [path]
  return { removed, replaced, kept: left.map((one) => ({ path: one, reason: 'in-use', text })) }
}

/** The files that replace the drive's versions, given those that a move keeps without `--update` and with it. */
function replacedAmong(differing: readonly Kept[], kept: readonly Kept[]): string[] {
  const stay = new Set(kept.map(({ path }) => path))
  return differing.filter(({ path, reason }) => reason === 'differs' && !stay.has(path)).map(({ path }) => path)
}

function removeIfEmpty(path: string): boolean {
  try {
    rmdirSync(bytesOf(path))
    return true
  } catch (error) {
    if (codeOf(error) === 'ENOTEMPTY') return false
    throw fail(
      'EIO',
      `cannot remove the empty folder ${shown(path)} (${codeOf(error)}); remove it, and run the same command again`,
    )
  }
}

/** Never replaces anything. */
export async function makeLink({ path, target }: Adoption): Promise<void> {
  try {
    await new HostFiles().symlink(bytesOf(target), bytesOf(path))
  } catch (error) {
    throw fail('EIO', `${(error as Error).message}; your files are in ${shown(target)}, so run the same command again`)
  }
  // After a power failure, the user would otherwise find an empty folder.
  orElse(undefined, () => fsyncPath(shown(posix.dirname(path))))
}

/** Throws unless the mount shows the drive's shared folder at `target`, so that a symlink to it hides nothing. */
export async function requireShown(context: Context, { name, target }: Adoption): Promise<void> {
  const mount = mountOf((await readMountTable()) ?? [], target)
  if (mount?.type !== DFS_TYPE || mount.path !== posix.dirname(target))
    throw fail(
      'NOT_MOUNTED',
      `${shown(target)} is not on the mount of the drive; check the mount, and run the same command again`,
    )
  const drive = await context.drive()
  const there = await ifThere(drive.lstat(bytesOf(`/${name}`)))
  if (there?.type !== 'directory' || entryAt(target)?.ino !== there.ino)
    throw usage(`${shown(target)} is not a shared folder; rename it, or choose another name with --as NAME`)
}

/** Keeps a copy from being readable to more people than its source, or than the file that it replaces. */
import type { Path, Stats } from '../api.js'
import { fail } from '../errors.js'
import { ACL_ACCESS, ACL_DEFAULT, chmodAcl, EMPTY_ACL } from '../tree/acl.js'
import { closedBy, closing, letsOwnerIn, type Permissions } from '../tree/permissions.js'
import type { Files } from './host.js'

/** Stands for the group that a file system gives to a new file. */
export const UNKNOWN_GID = -1

export async function permissionsAt(files: Files, path: Path, stats: Stats): Promise<Permissions> {
  const { mode, uid, gid, hasXattrs } = stats
  const hasAcl = hasXattrs !== false && (await files.listXattrs(path)).some((name) => name.equals(ACL_ACCESS))
  return { mode, uid, gid, acl: hasAcl ? await files.getXattr(path, ACL_ACCESS) : undefined }
}

export async function hasDefaultAcl(files: Files, folder: Path): Promise<boolean> {
  return (await files.listXattrs(folder)).some((name) => name.equals(ACL_DEFAULT))
}

/** Removes the ACL that `copy` has inherited, unless the file that it replaces has the same. Set its mode afterwards. */
export async function dropForeignAcl(files: Files, copy: Path, replaced: Permissions): Promise<void> {
  const { acl } = await permissionsAt(files, copy, await files.lstat(copy))
  if (acl && !(replaced.acl && chmodAcl(acl, 0).equals(chmodAcl(replaced.acl, 0))))
    await files.setXattr(copy, ACL_ACCESS, EMPTY_ACL)
}

/** The mode for a copy of `source` that has another group, or no ACL. */
export function modeWith(source: Permissions, change: Partial<Permissions>): number {
  return closing(source.mode, closedBy({ ...source, ...change }, source))
}

/** Throws EPERM if the owner of the existing folder at `path` must not get the files of `source`. */
export function checkOwner(path: Path, existing: Permissions, source: Permissions): void {
  if (letsOwnerIn(existing, source))
    throw fail(
      'EPERM',
      `${path.toString()} belongs to another user than its private source; choose another target, or use chown first`,
    )
}

export async function isEmpty(files: Files, folder: Path): Promise<boolean> {
  for await (const _ of files.opendir(folder)) return false
  return true
}

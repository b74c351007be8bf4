/** Keeps a copy from being readable to more people than its source, or than the file that it replaces. */
import type { Path, Stats } from '../api.js'
import { ACL_ACCESS } from '../tree/acl.js'
import { closedBy, closing, type Permissions } from '../tree/permissions.js'
import type { Files } from './host.js'

/** Stands for the group that a file system gives to a new file. */
export const UNKNOWN_GID = -1

export async function permissionsAt(files: Files, path: Path, stats: Stats): Promise<Permissions> {
  const { mode, uid, gid, hasXattrs } = stats
  const hasAcl = hasXattrs !== false && (await files.listXattrs(path)).some((name) => name.equals(ACL_ACCESS))
  return { mode, uid, gid, acl: hasAcl ? await files.getXattr(path, ACL_ACCESS) : undefined }
}

/** The mode for a copy of `source` that has another group, or no ACL. */
export function modeWith(source: Permissions, change: Partial<Permissions>): number {
  return closing(source.mode, closedBy({ ...source, ...change }, source))
}

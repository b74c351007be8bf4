/** Deletes the uploads that were under way on a node that is lost. Nobody was told that they are stored, and nobody can finish them. */
import { isDfsError } from '../errors.js'
import { TEMPORARY } from '../tree/system-folder.js'
import type { PathApi } from '../vfs/path-api.js'
import { filesOfChunks, type NamedParts } from './affected-paths.js'

const UNFINISHED = new RegExp(`^/\\.dfs-uploads/|/${RegExp.escape(TEMPORARY)}[0-9a-f]{16}$`)

export interface LostUploadsHost extends NamedParts {
  readonly keys: { readonly canWrite: boolean }
  readonly paths: Pick<PathApi, 'rm'>
}

/** `lost` are the chunks that no device has. */
export async function removeLostUploads(
  host: LostUploadsHost,
  lost: Parameters<typeof filesOfChunks>[1],
): Promise<void> {
  if (!host.keys.canWrite) return
  const { paths } = await filesOfChunks(host, lost, Infinity)
  for (const path of paths.filter((one) => UNFINISHED.test(one))) {
    // Without a quorum, for example, the file stays and is reported.
    await host.paths.rm(path, { force: true }).catch((error: unknown) => {
      if (!isDfsError(error)) throw error
    })
  }
}

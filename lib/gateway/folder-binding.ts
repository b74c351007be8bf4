/** Ties a token to its folder for one request. token-folders.ts implements it. */
import type { Path } from '../api.js'

export interface FolderBinding {
  /** Throws EACCES if something else than the token's folder is at its path. */
  check(): void
  /** Runs `mkdir`, which creates a folder at `path` on behalf of the token. */
  making(path: Path, mkdir: () => Promise<void>): Promise<void>
}

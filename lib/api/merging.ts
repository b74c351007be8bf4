/** Merging the two versions of a text file that are in conflict: docs/reference/recovery.md. */
import type { Path } from './basics.js'

export interface MergePreview {
  /** The two versions. They are named as for `resolveConflict`. */
  mine: string
  theirs: string
  /** The last version that both devices had. Null if this device does not know it. */
  base: string | null
  /** Null if the edits cannot be combined, for the reason in `obstacle`. */
  merged: string | null
  obstacle: string | null
  /** If the edits overlap: a text with both, and with git's markers around those places. */
  draft?: string
  /** Identifies these texts for `mergeConflict`. */
  token: string
}

export interface MergingApi {
  /**
   * `path` is either side of a conflict. Throws ENOENT, EEXIST if the file has several conflict copies, and EINVAL unless
   * both sides are UTF-8 text of up to 1 MiB.
   */
  previewMerge(path: Path): Promise<MergePreview>
  /**
   * Replaces the file with the merged text, with `text`, or with the content of the file `from`, and removes the conflict copy. Returns
   * the paths that are left. Throws as `previewMerge`, and EBUSY if a side has changed since, or is open for writing.
   */
  mergeConflict(path: Path, options: { token: string; from?: Path; text?: string }): Promise<Buffer[]>
}

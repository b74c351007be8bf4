/** Limits on what dfs reads from a git directory. It skips a file that exceeds one (docs/reference/git.md). */

/** A loose ref, or a file that holds one path, such as `.git` or `gitdir`. */
export const MAX_LINE_FILE_BYTES = 4096
export const MAX_CONFIG_BYTES = 1 << 20
/** About 100,000 commits. The file is sorted and written in one step. */
export const MAX_SHALLOW_BYTES = 4 << 20
export const MAX_PACKED_REFS_BYTES = 32 << 20
/** The refs in one `packed-refs`, together with the folders in their names. */
export const MAX_PACKED_NAMES = 500_000
/** The log of one ref, together with its copies. */
export const MAX_REFLOG_BYTES = 32 << 20
/** Larger than the index of a million files. */
export const MAX_INDEX_BYTES = 256 << 20
/** The paths of the folders in one index. They can be far larger than the index, which compresses them. */
export const MAX_TRACKED_FOLDER_BYTES = 32 << 20

export const MAX_REF_BYTES = 1024
export const MAX_REF_DEPTH = 32
/** Of a path that tidying uses. It leaves room for `worktrees/NAME/logs/` before a ref. */
export const MAX_PATH_DEPTH = MAX_REF_DEPTH + 3
/** An older lock file was left by a git that crashed. */
export const LOCK_SEC = 60

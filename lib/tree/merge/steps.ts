/** The building blocks that merge.ts shares with the rules for ops that have a basis (lib/log/basis.ts). */
import type { MergeCopies } from './copies.js'
import type { MergeNames } from './names.js'
import type { MergeVersions } from './versions.js'

export interface MergeSteps {
  readonly names: MergeNames
  readonly copies: MergeCopies
  readonly versions: MergeVersions
}

/** What the status says about conflicts. */
import { listOf, plural } from './wording.js'

export interface ConflictCounts {
  files: number
  branches: number
  folders: { path: string; isMixed: boolean }[]
}

export function conflictsText({ files, branches, folders }: ConflictCounts): string {
  const mixed = folders.filter(({ isMixed }) => isMixed).map(({ path }) => path)
  const intact = folders.length - mixed.length
  const sentences = [
    mixed.length > 0 &&
      `Do not use ${listOf(mixed)} until you have chosen a version: changes from two devices are mixed there.`,
    intact > 0 && `${plural(intact, 'folder has', 'folders have')} a second version from another device.`,
    files > 0 &&
      `${plural(files, 'conflict copy was', 'conflict copies were')} created, because files were changed on two devices at once.`,
    branches > 0 &&
      `${plural(branches, 'git branch has', 'git branches have')} commits that were made on another device at the same time.`,
  ]
  return sentences.filter(Boolean).join(' ')
}

export function reftablesText(paths: string[]): string {
  return (
    `git uses reftables in ${listOf(paths)}, so commits on two devices at once need resolving by hand. For automatic ` +
    'conflict branches, run `git refs migrate --ref-format=files` there'
  )
}

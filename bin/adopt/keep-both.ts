/**
 * `dfs adopt --keep-both` gives the files that differ from the drive's the names of conflict copies, before they are moved. An
 * interrupted command therefore leaves nothing to clean up. Paths are in Latin-1.
 */
import { renameSync } from 'node:fs'
import { posix } from 'node:path'
import { MAX_NAME_BYTES } from '../../lib/limits.js'
import { COMPANIONS, splitSuffix } from '../../lib/tree/companions.js'
import { conflictName } from '../../lib/tree/conflict-name.js'
import { bytesOf, latin1Of, shown } from '../../lib/util/latin1-paths.js'

import type { Context } from '../context.js'
import { moveFolder, type Adoption, type AdoptWishes, type Kept, type Moved } from './move.js'
import { entryAt } from './places.js'

const MAX_ROUNDS = 3

export function isConflict({ reason }: Kept): boolean {
  return reason === 'differs' || reason === 'newer' || reason === 'type'
}

/** The files and folders that become conflict copies. A database takes its journals along. */
function conflictsAmong(kept: readonly Kept[]): string[] {
  const paths = new Set(kept.filter(isConflict).map(({ path }) => path))
  const isPartOfOther = (path: string): boolean => {
    const { stem, suffix } = splitSuffix(bytesOf(path))
    if (suffix !== '' && paths.has(latin1Of(stem))) return true
    for (let at = path; at !== '/';) if (paths.has((at = posix.dirname(at)))) return true
    return false
  }
  return [...paths].filter((path) => !isPartOfOther(path))
}

/** As `moveFolder`. */
export async function moveKeepingBoth(
  context: Context,
  plan: Adoption,
  wishes: AdoptWishes,
  isHeld: boolean,
  say: (line: string) => void,
): Promise<Moved> {
  const drive = await context.drive()
  const { deviceName } = await drive.status()
  const move = (adoption: Adoption): Promise<Moved> => moveFolder(context, adoption, wishes, isHeld)
  let moved = await move(plan)
  const copies: string[] = []
  for (let round = 0; round < MAX_ROUNDS && moved.kept.some(isConflict); round++) {
    const [conflicts, paths] = [conflictsAmong(moved.kept), new Set(moved.kept.map(({ path }) => path))]
    const asides = conflicts.map((path) => setAside(plan, path, paths, deviceName))
    for (const aside of asides) copies.push(posix.join('/', plan.name, posix.relative(plan.path, aside)))
    if (conflicts.includes(plan.path)) {
      say(`Moving this machine's version from ${shown(asides[0])}. If that is interrupted, adopt that folder too.`)
      const name = posix.basename(asides[0])
      moved = await move({ path: asides[0], name, target: posix.join(posix.dirname(plan.target), name) })
      // The original path is free in any case.
      for (const one of moved.kept.splice(0)) context.warn(`kept ${shown(one.path)}: ${one.text}`)
    } else {
      const next = await move(plan)
      moved = { ...next, removed: moved.removed + next.removed, replaced: [...moved.replaced, ...next.replaced] }
    }
  }
  for (const path of copies) {
    await drive.listFolderCopy(bytesOf(path))
    say(`Kept this machine's version as ${shown(path)}.`)
  }
  if (copies.length > 0 && (await drive.status()).conflicts) say('Run `dfs conflicts` to choose between the versions.')
  return moved
}

/** Renames one of `conflictsAmong(kept)`, and returns its new path. */
function setAside(adoption: Adoption, path: string, kept: ReadonlySet<string>, device: string): string {
  const inDrive = posix.join(adoption.target, posix.relative(adoption.path, path))
  const beside = (one: string, name: Buffer): string => posix.join(posix.dirname(one), latin1Of(name))
  const journals = COMPANIONS.filter((suffix) => kept.has(path + suffix))
  const isTaken = (name: Buffer): boolean =>
    ['', ...journals].some((suffix) => entryAt(beside(path, name) + suffix)) ||
    ['', ...COMPANIONS].some((suffix) => entryAt(beside(inDrive, name) + suffix))
  const longest = Math.max(...COMPANIONS.map(({ length }) => length))
  const name = conflictName(
    bytesOf(posix.basename(inDrive)),
    device,
    entryAt(path)!.mtimeMs / 1000,
    isTaken,
    MAX_NAME_BYTES - longest,
  )
  // A journal that stayed behind would be moved in beside the drive's database, so the database goes last.
  for (const suffix of [...journals, '']) renameSync(bytesOf(path + suffix), bytesOf(beside(path, name) + suffix))
  return beside(path, name)
}

/**
 * What merging has put aside (tree/merge.ts): listing it, and choosing. A choice
 * is made of ordinary removals and renames, so that it travels and merges as
 * those do; a file that a device renames is no conflict any more, on all of them.
 */
import type { Conflict, ConflictSide, Keep } from '../api.js'
import { slicer } from '../clock.js'
import { fail } from '../errors.js'
import { GitFolders, inodeBelow } from '../git/directories.js'
import { encodeZ32 } from '../keys/zbase32.js'
import type { Log } from '../log/log.js'
import { isStrayJournal, journalsAt, moveWithJournals, removeWithJournals, typeAt } from './conflict-journals.js'
import { isLaterSave } from './later-save.js'
import type { PathApi } from './path-api.js'
import { beside, text, typeOf } from './path-api.js'
import { isConflictName, plainName } from '../tree/conflict-name.js'
import { INO_HIGH, ROOT_INO, type Inode } from '../tree/inode.js'
import { JOURNALS, splitSuffix, withSuffix } from '../tree/companions.js'
import { SystemFolder } from '../tree/system-folder.js'
import { fileUnit } from '../tree/tree-units.js'
import type { Tree } from '../tree/tree.js'
import { restoredAuthorOf } from '../tree/restored-author.js'

/** What `dfs conflicts` shows at once; whoever has more resolves some. */
const MAX_LISTED = 100_000
/** As Merge names what it puts aside. */
const MARK = / \(conflict, [^()]*\)/

export interface ConflictParts {
  tree: Tree
  log: Log
  device: { publicKey: Buffer }
  settings: { readonly knowsGit: boolean }
  /** Selects the copies that cannot be resolved even by their paths. */
  isNoConflict?: Except
  /** Selects the conflicts in which 'mine' and 'theirs' are ambiguous. */
  isAmbiguous?: (conflict: Conflict) => boolean
  /** Called before a copy of the file at `plain` gets another ordinary name. */
  beforeKeeping?: (plain: Buffer, to: Buffer) => Promise<void>
}

/** Selects the copies to leave out. */
type Except = (copy: Inode) => boolean

/** By path of what was put aside. The harmless copies of git's own files are left out, unless `isAll`. */
export function listConflicts(p: ConflictParts, { isAll = false, except }: { isAll?: boolean; except?: Except } = {}): Conflict[] {
  const { rows } = p.tree
  const out: Conflict[] = []
  const git = !isAll && p.settings.knowsGit ? new GitFolders(p.tree) : undefined
  const systemFolder = new SystemFolder(p.tree)
  for (const [ino, { of }] of rows.conflicts) {
    if (out.length >= MAX_LISTED) break
    const aside = rows.get(ino)
    // Two snapshots of the same name both stay, and nobody can resolve that.
    if (aside && (except?.(aside) || git?.isHarmless(aside) || systemFolder.contains(aside))) continue
    const side = aside && sideOf(p, aside, conflictPathOf(p.tree, aside))
    // A copy in a directory that is gone, until that is final.
    if (!side) continue
    // A save by rename gives the name to another inode, and may keep the former one as a backup.
    const plain = atPlainName(p, aside, side.path)
    const original = plain ? undefined : rows.get(of)
    const other = plain ?? (original && sideOf(p, original)) ?? null
    out.push({ aside: side, plain: other, ...(isLaterSave(p.tree, aside, side, other) && { isLaterSave: true }) })
  }
  return out.sort((a, b) => Buffer.compare(a.aside.path, b.aside.path))
}

/** Above this number, finding the path of each conflict copy takes too long, and those in deleted folders count too. */
const MAX_CHECKED = 1000

/** The length of `listConflicts`, or on a drive with many conflicts an estimate. */
export async function countConflicts(p: ConflictParts, except?: Except): Promise<number> {
  const { rows } = p.tree
  if (rows.conflicts.size <= MAX_CHECKED) return listConflicts(p, { except }).length
  let count = rows.conflicts.size
  let git = new GitFolders(p.tree)
  const pause = slicer()
  for (const ino of [...rows.conflicts.keys()]) {
    const copy = rows.get(ino)
    if (copy && (except?.(copy) || (p.settings.knowsGit && git.isHarmless(copy)))) count--
    const paused = pause()
    if (paused) git = await paused.then(() => new GitFolders(p.tree))
  }
  return count
}

/** The path of a conflict copy. One with hard links has other names, too. */
function conflictPathOf(tree: Tree, inode: Inode): Buffer | undefined {
  for (const place of inode.nlink > 1 && !inode.isDir ? tree.rows.namesOf(inode) : []) {
    const name = tree.openName(place.key, place.name)
    const dir = isConflictName(name) ? pathOf(tree, tree.get(place.parent)!) : undefined
    if (dir) return Buffer.concat([dir, Buffer.from('/'), name])
  }
  return undefined
}

/** The file that has the name of the conflict copy at `path` without the mark. */
function atPlainName(p: ConflictParts, aside: Inode, path: Buffer): ConflictSide | undefined {
  const slash = path.lastIndexOf(47)
  const name = plainName(path.subarray(slash + 1))
  const dir = p.tree.get(aside.parent)
  if (!dir || !pathOf(p.tree, dir)?.equals(path.subarray(0, slash))) return undefined
  const inode = p.tree.get(p.tree.lookup(dir, name))
  return inode && inode !== aside ? sideOf(p, inode, beside(path, name)) : undefined
}

export function sideOf(p: ConflictParts, inode: Inode, known?: Buffer): ConflictSide | undefined {
  const { rows } = p.tree
  const path = known ?? (inode.nlink > 0 ? pathOf(p.tree, inode) : undefined)
  if (!path) return undefined
  // The latest commits of a database are in its write-ahead log, and any device may have copied the main file.
  const name = path.subarray(path.lastIndexOf(47) + 1)
  const journal = inode.isFile && fileUnit(p.tree, inode.parent, name).journals.find(({ isCertain, size }) => isCertain && size > 0)
  const latest = (journal && rows.get(p.tree.lookup(rows.get(inode.parent)!, withSuffix(name, journal.suffix)))) || inode
  const inc = Math.floor((latest.version || latest.ino) / INO_HIGH)
  const restored = restoredAuthorOf(p.tree, latest)
  const device = restored?.device ?? (inc > 0 ? p.log.deviceOf(inc) : undefined)
  return {
    path, type: typeOf(inode.mode), size: inode.size, mtimeMs: latest.mtime * 1000 + latest.mtimeNs / 1e6,
    device: device ? encodeZ32(device) : null, deviceName: restored?.name ?? rows.author(inc), isThisDevice: device?.equals(p.device.publicKey) ?? false,
  }
}

/** One of its paths; undefined if there is none. */
export function pathOf(tree: Tree, inode: Inode): Buffer | undefined {
  const parts: Buffer[] = []
  for (let at = inode; at.ino !== ROOT_INO;) {
    const place = tree.rows.findName(at.parent, at.ino)
    const parent = place && tree.rows.get(place.parent)
    if (!place || !parent || parts.length > MAX_DEPTH) return undefined
    parts.unshift(Buffer.from('/'), tree.openName(place.key, place.name))
    at = parent
  }
  return Buffer.concat(parts)
}

/** Names of one byte in the longest path (PATH_MAX), and then some. */
const MAX_DEPTH = 2 * 8192

/**
 * `path` is either side, or a folder, which stands for all conflicts below it. 'mine' is the version that this device wrote; where that
 * does not tell them apart (both or neither are its own), the one at the plain name, unless `isLaterSave`. Gives the paths that are left.
 * ENOENT: no conflict is there, or its other side is gone; EEXIST: several versions stand aside, and one has to be named, or `isAmbiguous`;
 * EISDIR: a directory would have to go. Nothing has changed then.
 */
export async function resolveConflict(api: PathApi, p: ConflictParts, path: Buffer, keep: Exclude<Keep, 'current'>, except?: Except): Promise<Buffer[]> {
  const groups = await withoutJournals(api, conflictsAt(p, normal(path), except))
  if (groups.length === 0) throw fail('ENOENT', `${text(path)} is not part of a conflict, and contains none; list the conflicts with dfs conflicts`)
  if (keep !== 'both') for (const group of groups) checkChoice(p, group, keep)
  const left: Buffer[] = []
  const contested = new Set(groups.map(([first]) => first!.plain?.path.toString('latin1')))
  const pause = slicer()
  for (const group of groups) {
    if (group[0]!.plain) left.push(group[0]!.plain.path)
    for (const c of group) {
      if (keep === 'both') left.push(await keepBoth(api, p, c, isStrayJournal(p.tree, c.aside.path) ? 2 : 1))
      else if (keepsAside(c, keep)) await move(api, c.aside, c.plain!.path, contested)
      else await removeWithJournals(api, c.aside.path)
    }
    await pause()
  }
  return left
}

/** The one conflict of which `path` is a side. Both sides exist. Throws ENOENT and EEXIST. */
export function conflictAt(p: ConflictParts, given: Buffer): Conflict {
  const path = normal(given)
  const found = conflictsAt(p, path).flat().filter(({ aside, plain }) => aside.path.equals(path) || plain?.path.equals(path))
  if (found.length === 0 && conflictsAt(p, path).length > 0) throw fail('ENOENT', `${text(given)} is a folder; texts are compared and merged one at a time, so specify a file`)
  if (found.length === 0) throw fail('ENOENT', `${text(given)} is not part of a conflict; list the conflicts with dfs conflicts`)
  if (found.length > 1) throw fail('EEXIST', `${text(given)} has several conflict copies; specify one of them: ${found.map((c) => text(c.aside.path)).join(', ')}`)
  if (!found[0]!.plain) throw fail('ENOENT', `the file that ${text(given)} conflicted with no longer exists`)
  return found[0]!
}

/** The conflicts that a path stands for, grouped by the file that they compete with. Those inside a copy come before that copy. */
function conflictsAt(p: ConflictParts, path: Buffer, except?: Except): Conflict[][] {
  const all = listConflicts(p, { isAll: true, except: p.isNoConflict })
  const asAside = all.filter((c) => c.aside.path.equals(path))
  const chosen = asAside.length > 0 ? asAside : all.filter((c) => c.plain?.path.equals(path))
  if (chosen.length > 0) return [chosen.map((c) => ofItsDatabase(p, c, all) ?? c)]
  const prefix = path.toString('latin1').replace(/\/?$/, '/')
  const below = new Map(listConflicts(p, { except }).map((c) => [c.aside.path.toString('latin1'), c] as const).filter(([at]) => at.startsWith(prefix)))
  const groups = new Map<string, Conflict[]>()
  for (const c of [...below.values()].reverse()) {
    const key = (c.plain ?? c.aside).path.toString('latin1')
    groups.set(key, [c, ...groups.get(key) ?? []])
  }
  return [...groups.values()]
}

/** A journal cannot be chosen apart from its database, so its conflict stands for that of the database. */
function ofItsDatabase({ tree }: ConflictParts, { aside }: Conflict, all: readonly Conflict[]): Conflict | undefined {
  const { stem, suffix } = splitSuffix(aside.path)
  const database = suffix === '' ? undefined : all.find((c) => c.aside.path.equals(stem))
  const journal = database && inodeBelow(tree, tree.get(ROOT_INO)!, aside.path.toString('latin1'))
  const journals = journal ? fileUnit(tree, journal.parent, stem.subarray(stem.lastIndexOf(47) + 1)).journals : []
  return journals.some((one) => one.suffix === suffix && one.isCertain) ? database : undefined
}

function checkChoice(p: ConflictParts, group: readonly Conflict[], keep: 'mine' | 'theirs'): void {
  for (const c of group) {
    if (!c.plain) throw fail('ENOENT', `the file that ${text(c.aside.path)} conflicted with no longer exists; keep the conflict copy with --keep both, or remove it`)
    if (!c.isLaterSave && p.isAmbiguous?.(c)) throw fail('EEXIST', `cannot tell which version of ${text(c.plain.path)} is yours, because a device has since written to the other's version; compare it with ${text(c.aside.path)} and delete the one that you do not need, or use --keep both`)
    if (!keepsAside(c, keep)) {
      if (c.aside.type === 'directory') throw fail('EISDIR', `${text(c.aside.path)} is a folder, and resolving a conflict never removes a folder; use --keep both, then move or remove its contents`)
      continue
    }
    if (isStrayJournal(p.tree, c.aside.path)) throw fail('EEXIST', `${text(c.aside.path)} belongs to another version of its database, and would corrupt this one; delete it, or use --keep both`)
    if (group.length > 1) throw fail('EEXIST', `${text(c.plain.path)} has several conflict copies; specify the one to keep: ${group.map((o) => text(o.aside.path)).join(', ')}`)
    if (c.plain.type === 'directory' || c.aside.type === 'directory') throw fail('EISDIR', `one side of the conflict at ${text(c.plain.path)} is a folder, which cannot replace or be replaced by the other; use --keep both, then move or remove its contents`)
  }
}

function move(api: PathApi, { path, type }: ConflictSide, to: Buffer, contested?: ReadonlySet<string | undefined>): Promise<void> {
  return type === 'file' ? moveWithJournals(api, path, to, contested) : api.rename(path, to)
}

/** Leaves out the journals that go with their database. */
async function withoutJournals(api: PathApi, groups: Conflict[][]): Promise<Conflict[][]> {
  const key = (path: Buffer) => path.toString('latin1')
  const copies = new Set(groups.flat().map(({ aside }) => key(aside.path)))
  for (const { aside } of groups.flat()) {
    if (aside.type !== 'file' || !JOURNALS.some((suffix) => copies.has(key(withSuffix(aside.path, suffix))))) continue
    for (const { path } of await journalsAt(api, aside.path)) copies.delete(key(path))
  }
  return groups.map((group) => group.filter(({ aside }) => copies.has(key(aside.path)))).filter((group) => group.length > 0)
}

export function keepsAside(conflict: Conflict, keep: 'mine' | 'theirs'): boolean {
  const isAsideMine = conflict.isLaterSave ?? (conflict.aside.isThisDevice && !conflict.plain!.isThisDevice)
  return (keep === 'mine') === isAsideMine
}

/** Gives what stands aside a name like any other: the plain one if that is free, else `name (2).ext`. The search starts at `first`. */
async function keepBoth(api: PathApi, p: ConflictParts, { aside }: Conflict, first: number): Promise<Buffer> {
  const slash = aside.path.lastIndexOf(47)
  const plain = aside.path.subarray(slash + 1).toString('latin1').replace(MARK, '')
  const dot = plain.lastIndexOf('.')
  const [stem, ext] = dot > 0 && plain.length - dot <= 32 ? [plain.slice(0, dot), plain.slice(dot)] : [plain, '']
  for (let n = first; ; n++) {
    const name = Buffer.from(n === 1 ? plain : `${stem} (${n})${ext}`, 'latin1')
    const to = beside(aside.path, name)
    if ((await Promise.all((['', ...JOURNALS] as const).map((suffix) => typeAt(api, withSuffix(to, suffix))))).some(Boolean)) continue
    if (first > 1 && await typeAt(api, splitSuffix(to).stem)) continue
    if (n > 1) await p.beforeKeeping?.(beside(to, Buffer.from(plain, 'latin1')), to)
    await move(api, aside, to)
    return to
  }
}

export function normal(path: Buffer): Buffer {
  const parts = path.toString('latin1').split('/').filter((part) => part !== '' && part !== '.')
  return Buffer.from(`/${parts.join('/')}`, 'latin1')
}

/**
 * `dfs fsck`: is everything there, and does it fit together? The index's own
 * structure, the tree's invariants, the log's chain and signatures, that each
 * chunk lies where the index says; with `data`, that every sealed byte is what
 * was sealed. Problems name the paths that they concern.
 */
import type { FsckProblem, FsckReport, OnProgress, TreeComparison } from '../api.js'
import { pathsOfChunks, pathsOfInodes } from './affected-paths.js'
import { checkChunks, checkLogs, type StoreParts } from './check-store.js'
import { understood } from '../errors.js'
import type { Journal } from '../log/journal.js'
import { checkIndexAside } from './index-check.js'
import type { Log } from '../log/log.js'
import type { Tree } from '../tree/tree.js'
import { badNameIn, foldersWithBadNames, unreadablePaths } from './unreadable-paths.js'
import { checkTree } from '../tree/check.js'
import { ROOT_INO } from '../tree/inode.js'
import { lostRowsOf } from '../store/index/lost-rows.js'

/** Paths named for one damaged chunk, and files in all. */
const MAX_PATHS = 20
const MAX_FILES = 100_000
/** The kinds of problems that another device would inherit in a resync. */
const TREE_PROBLEMS = new Set(['index', 'nlink', 'orphan', 'cycle', 'extent', 'chunk-missing'])

/** The parts of a drive that it looks at. */
export interface FsckParts extends StoreParts {
  readonly journal: Journal
  readonly log: Log
  readonly tree: Tree
  readonly replica: { readonly writtenLog: number }
  sync(): Promise<void>
}

export async function fsck(drive: FsckParts, options: { data?: boolean; repair?: boolean }, onProgress?: OnProgress): Promise<FsckReport> {
  const { db, journal, log, tree } = drive
  const problems: FsckProblem[] = []
  await drive.sync()

  onProgress?.({ phase: 'index', done: 0, total: 0, unit: 'rows' })
  // What is checked is what was committed.
  journal.commit()
  const index = await checkIndexAside(db)
  problems.push(...index.problems)
  const lost = lostRowsOf(db)
  if (lost) problems.push({ kind: 'index', detail: 'the index was damaged, and has lost rows; run dfs repair', mended: false })
  if (problems.length > 0) problems.push(...await unreadablePaths(tree, lost))
  // The paths above are more precise.
  if (lost) index.findings = index.findings.filter(({ kind }) => kind !== 'index')
  const badNames = await foldersWithBadNames(db, tree).catch(unreadableNames(problems))
  index.findings.push(...badNames.map((ino) => ({ kind: 'index' as const, detail: badNameIn(ino), ino, isMendable: false })))
  const mended = options.repair && index.findings.some((f) => f.isMendable) ? mendTree(drive) : new Set<string>()
  const named = await pathsOfInodes(drive, new Set(index.findings.map((f) => f.ino))).catch(unreadableNames(problems))
  const pathOf = new Map(named.reverse())
  for (const { kind, detail, ino } of index.findings) {
    problems.push({ kind, detail, mended: mended.has(detail), ...(ino ? { path: ino === ROOT_INO ? '/' : pathOf.get(ino) ?? `inode ${ino}` } : {}) })
  }

  const entries = await checkLogs(log, problems, { decrypted: drive.replica.writtenLog, onProgress })

  const chunks = index.rows.chunk
  const found = new Map<number, FsckProblem>()
  const bytesRead = await checkChunks(drive, problems, { data: options.data ?? false, total: chunks, onProgress }, ({ num, kind, text, isKnown }) => {
    if (isKnown && !drive.chunks.identity(num)?.isNeeded) return
    drive.chunks.bad.add(num)
    found.set(num, { kind, detail: `chunk ${num} ${text}`, mended: false })
  }).catch(unreadable(problems, 'the list of chunks', 0))
  tree.rows.flush()
  const files = new Map(await pathsOfChunks(drive, new Set(found.keys()), MAX_FILES).catch(unreadableNames(problems)))
  for (const [num, problem] of found) {
    const paths = files.get(num)?.slice(0, MAX_PATHS)
    if (paths) for (const path of paths) problems.push({ ...problem, path })
    else problems.push(problem)
  }
  if (options.repair) await journal.durable()
  return { inodes: index.rows.inode, dentries: index.rows.dentry, extents: index.rows.extent, chunks, entries, bytesRead, problems }
}

/** Whether the tree's rows do not fit together, so that no other device should take them over. */
export function hasDamagedTree({ problems }: FsckReport): boolean {
  return problems.some(({ kind, mended }) => !mended && TREE_PROBLEMS.has(kind))
}

/** Adds a problem for each path that differs. */
export function withComparisons(report: FsckReport, comparisons: TreeComparison[]): FsckReport {
  const problems = comparisons.flatMap(({ result, name, paths, hasMore }): FsckProblem[] => {
    const problem = { kind: 'tree-differs', mended: result === 'repaired' }
    const isPartial = hasMore || (paths.length === 0 && (result === 'different' || result === 'repaired'))
    return [
      ...paths.map((path) => ({ ...problem, path, detail: `differs on ${name}` })),
      ...(isPartial ? [{ ...problem, detail: `paths that are not listed differ on ${name}` }] : []),
    ]
  })
  return { ...report, problems: [...report.problems, ...problems], comparisons }
}

/** Mends what can be, as it is at this moment: all in one turn of the loop, for nothing may change in between. Gives what it has mended. */
function mendTree({ db, tree, journal }: FsckParts): Set<string> {
  const mended = new Set<string>()
  tree.rows.flush()
  for (const { detail, mend } of checkTree(db)) {
    if (!mend) continue
    mend()
    mended.add(detail)
  }
  journal.touched()
  tree.rows.forget()
  return mended
}

function unreadableNames(problems: FsckProblem[]): (e: unknown) => never[] {
  return unreadable(problems, 'the file names', [])
}

/** Reports damage that has ended one check, so that the others still run. */
function unreadable<T>(problems: FsckProblem[], what: string, nothing: T): (e: unknown) => T {
  return (e) => {
    const damage = understood(e)
    if (damage?.code !== 'STORE_DAMAGED' && damage?.code !== 'EIO') throw e
    problems.push({ kind: 'index', detail: `cannot read ${what}: ${damage.message}`, mended: false })
    return nothing
  }
}

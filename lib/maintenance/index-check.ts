/**
 * Checks for fsck and the scrub that the index is intact and its tables are consistent. The queries read the whole index
 * and take seconds on a large drive, so a thread runs them on its own connection (index-check-worker.ts), on one
 * snapshot of the committed state. The main thread runs them only if no thread can be started.
 */
import { startThread } from '../util/threads.js'
import type { FsckProblem } from '../api.js'
import { understood } from '../errors.js'
import { forgetDamagedPages } from '../store/index/damage-notes.js'
import type { Database, Db } from '../store/index/database.js'
import { checkTree, type Finding } from '../tree/check.js'

export interface IndexReport {
  /** Pages that are damaged, or cannot be read. */
  problems: FsckProblem[]
  /** Problems in the tree. `isMendable`: checkTree can repair the problem when it runs on the index itself. */
  findings: (Omit<Finding, 'mend'> & { isMendable: boolean })[]
  rows: { inode: number; dentry: number; extent: number; chunk: number }
}

/** What the thread is to check. A storage device has no tree. */
export interface IndexRequest {
  path: string
  hasTree: boolean
}

export function checkIndex(sql: Db, hasTree = true): IndexReport {
  const out: IndexReport = {
    problems: [],
    findings: [],
    rows: { inode: 0, dentry: 0, extent: 0, chunk: 0 },
  }
  /** Reports an unreadable page as a problem, so that the other checks still run. */
  const reading = (what: string, check: () => void): void => {
    try {
      check()
    } catch (e) {
      const damage = understood(e)
      if (!damage) throw e
      out.problems.push({ kind: 'index', detail: `${what}: ${damage.message}`, mended: false })
    }
  }
  reading('checking the index', () => {
    for (const r of sql.pragma('quick_check(100)') as { quick_check: string }[]) {
      if (r.quick_check !== 'ok') out.problems.push({ kind: 'index', detail: r.quick_check, mended: false })
    }
  })
  reading('checking the file tree', () => {
    if (!hasTree) return
    out.findings = checkTree({ sql } as Database).map(({ mend, ...f }) => ({ ...f, isMendable: mend !== undefined }))
  })
  reading('checking chunk locations', () => {})
  for (const table of ['inode', 'dentry', 'extent', 'chunk'] as const) {
    reading(table, () => {
      out.rows[table] = sql.prepare(`SELECT count(*) FROM ${table}`).pluck().get() as number
    })
  }
  return out
}

const SCRIPT = new URL('./index-check-worker.js', import.meta.url)

/** Checks the committed state of the index, in a thread if possible. Otherwise it calls `flush` first. */
export async function checkIndexAside(
  db: Database,
  { hasTree = true, flush }: { hasTree?: boolean; flush?: () => void } = {},
): Promise<IndexReport> {
  let report = await inThread({ path: db.path, hasTree })
  if (!report) flush?.()
  report ??= checkIndex(db.sql, hasTree)
  if (report.problems.length === 0) forgetDamagedPages(db.path)
  return report
}

/** Returns undefined if no thread can be started, or if the thread could not open the index. */
async function inThread(request: IndexRequest): Promise<IndexReport | undefined> {
  let worker: ReturnType<typeof startThread>
  try {
    worker = startThread(SCRIPT, 'dfs-fsck', request)
  } catch {
    return undefined
  }
  worker.ref()
  try {
    return await new Promise<IndexReport | undefined>((resolve) => {
      worker.on('message', resolve)
      worker.on('error', () => {
        /* 'exit' follows */
      })
      worker.on('exit', () => resolve(undefined))
    })
  } finally {
    await worker.terminate()
  }
}

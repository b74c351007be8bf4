/** Keeps thumbnailers and desktop searches from downloading files to a device with a cache. It is no security boundary. */
import { readFile, readlink } from 'node:fs/promises'
import { basename } from 'node:path'
import type { Drive } from '../lib/drive.js'
import { ELSEWHERE } from '../lib/store/chunk-table.js'
import type { Inode } from '../lib/tree/inode.js'
import { extentsOf } from '../lib/tree/walk.js'
import { within } from '../lib/util/wait.js'

const FREE_BYTES = 256 << 10
/** Reading /proc takes locks that a page fault on the mount may hold. */
const IDENTIFY_MS = 500
const PREVIEWERS = /thumbnailer|^tumblerd|^(tracker|localsearch)-extract|^baloo_file|^recollindex/
/** KDE uses one program for thumbnails and for copying. Its first argument is the plug-in. */
const KDE_WORKER = /^kio(worker|slave)/
const MAX_COUNTED_PROGRAMS = 32

/** Undefined if any program may open the file. Otherwise resolves to whether the process is refused. */
export function refusesPreview(drive: Drive, file: Inode, pid: number): Promise<boolean> | undefined {
  const { cache, settings, tree } = drive
  if (file.size <= FREE_BYTES || cache.keepsEverything || settings.get('previews') !== 'local') return undefined
  if (tree.rows.firstMissing(file.ino, 0, file.size) === undefined || cache.pins.of(file) !== 'no') return undefined
  return refuses(drive, file, pid)
}

async function refuses({ tree, refusedPreviews }: Drive, file: Inode, pid: number): Promise<boolean> {
  const program = await within(
    IDENTIFY_MS,
    previewerOf(pid).catch(() => undefined),
  )
  if (program === undefined) return false
  let missingBytes = 0
  for await (const { seg, len } of extentsOf(tree, file))
    if (seg === ELSEWHERE && (missingBytes += len) > FREE_BYTES) break
  if (missingBytes <= FREE_BYTES) return false
  if (refusedPreviews.has(program) || refusedPreviews.size < MAX_COUNTED_PROGRAMS)
    refusedPreviews.set(program, (refusedPreviews.get(program) ?? 0) + 1)
  return true
}

async function previewerOf(pid: number): Promise<string | undefined> {
  const program = basename(await readlink(`/proc/${pid}/exe`))
  if (!KDE_WORKER.test(program)) return PREVIEWERS.test(program) ? program : undefined
  const [, plugin = ''] = (await readFile(`/proc/${pid}/cmdline`, 'utf8')).split('\0')
  return plugin.includes('thumbnail') ? program : undefined
}

/** Keeps thumbnailers and desktop searches from downloading files to a device with a cache. It is no security boundary. */
import { readdir, readFile, readlink } from 'node:fs/promises'
import { basename } from 'node:path'
import type { Drive } from '../lib/drive.js'
import { ELSEWHERE } from '../lib/store/chunk-table.js'
import type { Inode } from '../lib/tree/inode.js'
import { extentsOf } from '../lib/tree/walk.js'
import { BoundedMap } from '../lib/util/bounded-map.js'
import { within } from '../lib/util/wait.js'

const FREE_BYTES = 256 << 10
/** Reading /proc takes locks that a page fault on the mount may hold. */
const IDENTIFY_MS = 500
const PREVIEWERS = /thumbnailer|^tumblerd|^(tracker|localsearch)-extract|^baloo_file|^recollindex/
/** KDE uses one program for thumbnails and for copying. Its first argument is the plug-in. */
const KDE_WORKER = /^kio(worker|slave)/
/** If a thumbnailer fails, Nemo reads the file itself, in the thread that has started the thumbnailer. */
const FALLS_BACK = /^nemo(-desktop)?$/
const FALLBACK_MS = 5000
const MAX_FALLBACKS = 64
const MAX_COUNTED_PROGRAMS = 32

/** The file that a file manager is about to read for a thumbnail, by thread id. Its other threads may copy the file. */
const fallbacks = new BoundedMap<number, { program: string; ino: number; untilMs: number }>(MAX_FALLBACKS)

/** Undefined if any program may open the file. Otherwise resolves to whether the process is refused. */
export function refusesPreview(drive: Drive, file: Inode, pid: number): Promise<boolean> | undefined {
  const { cache, settings, tree } = drive
  if (file.size <= FREE_BYTES || cache.keepsEverything || settings.get('previews') !== 'local') return undefined
  if (tree.rows.firstMissing(file.ino, 0, file.size) === undefined || cache.pins.of(file) !== 'no') return undefined
  return refuses(drive, file, pid)
}

async function refuses({ tree, timers, refusedPreviews }: Drive, file: Inode, pid: number): Promise<boolean> {
  const expected = fallbacks.get(pid)
  const isFallback = expected?.ino === file.ino && timers.nowMs() < expected.untilMs
  const program = isFallback ? expected.program : await fromProc(previewerOf(pid))
  if (program === undefined) return false
  let missingBytes = 0
  for await (const { seg, len } of extentsOf(tree, file))
    if (seg === ELSEWHERE && (missingBytes += len) > FREE_BYTES) break
  if (missingBytes <= FREE_BYTES) return false
  if (refusedPreviews.has(program) || refusedPreviews.size < MAX_COUNTED_PROGRAMS)
    refusedPreviews.set(program, (refusedPreviews.get(program) ?? 0) + 1)
  const starter = isFallback ? undefined : await fromProc(starterThatFallsBack(pid))
  if (starter)
    fallbacks.set(starter.thread, { program: starter.program, ino: file.ino, untilMs: timers.nowMs() + FALLBACK_MS })
  return true
}

/** Undefined if the process has ended, belongs to another user, or cannot be inspected in time. */
function fromProc<T>(reading: Promise<T>): Promise<T | undefined> {
  return within(
    IDENTIFY_MS,
    reading.catch(() => undefined),
  )
}

async function programOf(pid: number | string): Promise<string> {
  return basename(await readlink(`/proc/${pid}/exe`))
}

async function previewerOf(pid: number): Promise<string | undefined> {
  const program = await programOf(pid)
  if (!KDE_WORKER.test(program)) return PREVIEWERS.test(program) ? program : undefined
  const [, plugin = ''] = (await readFile(`/proc/${pid}/cmdline`, 'utf8')).split('\0')
  return plugin.includes('thumbnail') ? program : undefined
}

/** The thread that has started a thumbnailer, if its program will read the file next. */
async function starterThatFallsBack(pid: number): Promise<{ program: string; thread: number } | undefined> {
  const status = await readFile(`/proc/${pid}/status`, 'latin1')
  const [, child = '', parent = ''] = /^Tgid:\s*(\d+)$.*^PPid:\s*(\d+)$/ms.exec(status) ?? []
  const program = await programOf(parent)
  if (!FALLS_BACK.test(program)) return undefined
  for (const thread of await readdir(`/proc/${parent}/task`)) {
    const children = await readFile(`/proc/${parent}/task/${thread}/children`, 'latin1').catch(() => '')
    if (children.split(' ').includes(child)) return { program, thread: Number(thread) }
  }
  return undefined
}

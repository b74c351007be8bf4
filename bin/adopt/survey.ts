/** Finds the files of a folder that would work differently in the drive. Paths are in Latin-1. */
import { existsSync, readlinkSync } from 'node:fs'
import { setImmediate as turn } from 'node:timers/promises'
import type { Stats } from '../../lib/api.js'
import { fail } from '../../lib/errors.js'
import { parseKey } from '../../lib/keys/capability.js'
import { linkKey } from '../../lib/transfer/copy.js'
import { HostFiles } from '../../lib/transfer/host.js'
import { bytesOf, latin1Of } from '../../lib/util/latin1-paths.js'
import { orElse } from '../../lib/util/processes.js'

/** From a bare key to a key sheet with its QR code. */
const KEY_FILE_BYTES = { min: 64, max: 16 << 10 }
const SLICE_MS = 100

export interface Survey {
  files: number
  bytes: number
  /** Relative symlinks that work now, and would not in the drive. */
  leavingLinks: string[]
  /** Files that have further names outside of the folder. */
  hardLinks: string[]
  /** Files that contain the full key of a drive. */
  keys: string[]
}

/** `neighbors` are the names that will be beside the folder in the drive, as they are here. */
export async function survey(folder: string, neighbors: ReadonlySet<string>, signal: AbortSignal): Promise<Survey> {
  const found: Survey = { files: 0, bytes: 0, leavingLinks: [], hardLinks: [], keys: [] }
  const linked = new Map<string, { path: string; unseen: number }>()
  for await (const { path, stats, depth } of entriesBelow(folder, signal)) {
    if (stats.type === 'symlink' && wouldBreak(path, depth, neighbors)) found.leavingLinks.push(path)
    if (stats.type === 'file' || stats.type === 'symlink') found.files++
    if (stats.type !== 'file') continue
    const key = linkKey(stats)
    const first = key === undefined ? undefined : linked.get(key)
    if (first) first.unseen--
    else found.bytes += stats.size
    if (key !== undefined && !first) linked.set(key, { path, unseen: stats.nlink - 1 })
    if (hasKey(path, stats.size)) found.keys.push(path)
  }
  for (const { path, unseen } of linked.values()) if (unseen > 0) found.hardLinks.push(path)
  return found
}

/** `depth` is 0 for the entries of `folder` itself. Leaves out the contents of folders that cannot be listed. */
export async function* entriesBelow(
  folder: string,
  signal: AbortSignal,
): AsyncGenerator<{ path: string; stats: Stats; depth: number }> {
  const host = new HostFiles()
  const left = [{ parent: folder, depth: 0 }]
  let untilMs = performance.now() + SLICE_MS
  while (left.length > 0) {
    const { parent, depth } = left.pop()!
    for (const { name, stats } of orElse([], () => host.entriesNow(bytesOf(parent)))) {
      const path = `${parent}/${latin1Of(name)}`
      if (stats.type === 'directory') left.push({ parent: path, depth: depth + 1 })
      yield { path, stats, depth }
      if (performance.now() < untilMs) continue
      await turn()
      if (signal.aborted) throw fail('EINTR', 'interrupted')
      untilMs = performance.now() + SLICE_MS
    }
  }
}

function wouldBreak(link: string, depth: number, neighbors: ReadonlySet<string>): boolean {
  const target = orElse('/', () => readlinkSync(bytesOf(link), 'latin1'))
  if (target.startsWith('/')) return false
  for (const name of target.split('/').filter((one) => one !== '' && one !== '.')) {
    if (depth < 0 && !neighbors.has(name)) break
    depth += name === '..' ? -1 : 1
  }
  return depth < 0 && existsSync(bytesOf(link))
}

function hasKey(path: string, size: number): boolean {
  if (size < KEY_FILE_BYTES.min || size > KEY_FILE_BYTES.max) return false
  return orElse(false, () => {
    const contents = new HostFiles().readNow(bytesOf(path), size)
    return Boolean(contents?.includes('dfs1-')) && parseKey(contents!.toString()).kind === 'full'
  })
}

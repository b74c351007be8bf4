/** Finds and reads the versions that a checkout's files have had, including those that were overwritten in place. */
import { isDeepStrictEqual } from 'node:util'
import { fail } from '../errors.js'
import type { ReadEngine } from '../file/read.js'
import type { Replica } from '../replica/replica.js'
import type { Inode } from '../tree/inode.js'
import type { Content } from '../tree/merge/state.js'
import { hasSameContent } from '../tree/seen-file.js'
import type { Tree } from '../tree/tree.js'
import type { FileState } from './checkout-history.js'
import { readFormer, readWhole } from './read-whole.js'

export interface FileVersionsHost {
  readonly tree: Tree
  readonly replica: Pick<Replica, 'applier'>
  readonly reader: Pick<ReadEngine, 'start' | 'startThen'>
}

export interface FileVersion {
  readonly file: Inode
  /** The op that has written it. */
  readonly version: number
  /** Set if `file` has other contents now. 'lost' if they cannot be reconstructed. */
  readonly former?: Content | 'lost'
}

export function presentVersion(file: Inode | undefined): FileVersion | undefined {
  return file && { file, version: file.version }
}

/** Undefined for no file. */
export function versionAt({ tree, replica }: FileVersionsHost, state: FileState | undefined): FileVersion | undefined {
  const file = state && tree.get(state.ino)
  const version = state?.version
  if (!file || version === undefined) return presentVersion(file)
  const files = [file, ...[...(tree.rows.conflictsOf(file.ino) ?? [])].flatMap((ino) => tree.get(ino) ?? [])]
  const holder = files.find((one) => one.version === version && !one.pending)
  if (holder) return { file: holder, version }
  for (const one of files) {
    const former = replica.applier.versionOf(one, version)
    if (former) return { file, version, former }
  }
  return { file, version, former: 'lost' }
}

/** Returns no bytes for a missing file or a lost version. Throws EIO and EFBIG. */
export async function readVersion(
  { reader }: FileVersionsHost,
  one: FileVersion | undefined,
  limitBytes: number,
): Promise<Buffer> {
  if (one?.former) return one.former === 'lost' ? Buffer.alloc(0) : readFormer(reader, one.former, limitBytes)
  const bytes = await readWhole(reader, one?.file, limitBytes)
  if (one && one.file.version !== one.version) throw fail('EBUSY', 'git is running')
  return bytes
}

/** It reads nothing, and so misses equal contents that were stored differently. */
export function isSameVersion(tree: Tree, a: FileVersion, b: FileVersion | undefined): boolean {
  if (!b) return false
  if (a.version === b.version && (a.version !== 0 || a.file.ino === b.file.ino)) return true
  if (!a.former && !b.former) return hasSameContent(tree, a.file, b.file)
  const [first, second] = [a, b].map(({ file, former }) => {
    if (former === 'lost') return undefined
    const { size, extents } = former ?? { size: file.size, extents: tree.rows.allExtents(file.ino) }
    return [size, ...extents.flatMap(({ off, len, chunk, coff }) => [off, len, chunk, coff])]
  })
  return first !== undefined && isDeepStrictEqual(first, second)
}

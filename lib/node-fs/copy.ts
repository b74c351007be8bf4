/** `cp` of node:fs/promises: copies files and folder trees within a drive. */
import type { CopyOptions, Stats } from 'node:fs'
import type * as node from 'node:fs/promises'
import { isAbsolute, resolve } from 'node:path/posix'
import { ifThere, isDfsError } from '../errors.js'
import { nodeError } from './errors.js'
import { joined, parentOf } from './paths.js'

type Fs = Pick<
  typeof node,
  'chmod' | 'copyFile' | 'lstat' | 'mkdir' | 'readdir' | 'readlink' | 'stat' | 'symlink' | 'unlink' | 'utimes'
>

export async function copyTree(fs: Fs, from: Buffer, to: Buffer, options: CopyOptions): Promise<void> {
  const { filter } = options
  if (filter && !(await filter(from.toString(), to.toString()))) return
  const source = await (options.dereference ? fs.stat : fs.lstat)(from)
  if (source.isDirectory()) await refuseWithin(fs, from, source, to)
  await fs.mkdir(parentOf(to), { recursive: true })
  await copyOne(fs, from, to, options)
}

/** Throws ERR_FS_CP_EINVAL if a folder would be copied into itself, which would never end. */
async function refuseWithin(fs: Fs, from: Buffer, { ino }: Stats, to: Buffer): Promise<void> {
  for (let at = to; ; at = parentOf(at)) {
    const stats = await ifThere(fs.stat(at)).catch((error: unknown) => {
      // This path is above the folder that a token is limited to, and therefore above `from`.
      if (isDfsError(error, 'EACCES')) return undefined
      throw error
    })
    if (stats?.ino === ino) throw nodeError('ERR_FS_CP_EINVAL', `${from.toString()} cannot be copied into itself`)
    if (at.length <= 1) return
  }
}

async function copyOne(fs: Fs, from: Buffer, to: Buffer, options: CopyOptions): Promise<void> {
  const { dereference = false, errorOnExist = false, filter, force = true, recursive = false } = options
  const statsOf = dereference ? fs.stat : fs.lstat
  const source = await statsOf(from)
  const there = await ifThere(statsOf(to))
  const refuse = (code: string, why: string): never => {
    throw nodeError(code, `${from.toString()} cannot be copied to ${to.toString()}: ${why}`)
  }
  if (there?.ino === source.ino) refuse('ERR_FS_CP_EINVAL', 'source and destination are the same')
  if (there && source.isDirectory() && !there.isDirectory())
    refuse('ERR_FS_CP_DIR_TO_NON_DIR', 'the source is a folder, but the destination is not')
  if (there?.isDirectory() && !source.isDirectory())
    refuse('ERR_FS_CP_NON_DIR_TO_DIR', 'the destination is a folder, but the source is not')
  if (source.isDirectory()) {
    if (!recursive) refuse('ERR_FS_EISDIR', 'the source is a folder; pass { recursive: true }')
    if (!there) await fs.mkdir(to)
    for (const name of await fs.readdir(from, { encoding: 'buffer' })) {
      const [child, copy] = [joined(from, name), joined(to, name)]
      if (!filter || (await filter(child.toString(), copy.toString()))) await copyOne(fs, child, copy, options)
    }
    if (!there) await fs.chmod(to, source.mode)
  } else if (source.isSymbolicLink()) await copyLink(fs, from, to, there !== undefined, options)
  else if (!source.isFile()) refuse('ERR_FS_CP_UNKNOWN', 'the source is not a file, folder or symlink')
  else {
    if (there && !force) return errorOnExist ? refuse('ERR_FS_CP_EEXIST', 'the destination already exists') : undefined
    if (there) await fs.unlink(to)
    await fs.copyFile(from, to, options.mode)
    if (options.preserveTimestamps) await fs.utimes(to, source.atime, source.mtime)
    await fs.chmod(to, source.mode)
  }
}

/** Resolves a relative link so that the copy points to the same target, unless `verbatimSymlinks` is set. */
async function copyLink(
  fs: Fs,
  from: Buffer,
  to: Buffer,
  isThere: boolean,
  { verbatimSymlinks = false }: CopyOptions,
): Promise<void> {
  const text = (await fs.readlink(from, { encoding: 'buffer' })).toString('latin1')
  const target = verbatimSymlinks || isAbsolute(text) ? text : resolve('/', parentOf(from).toString('latin1'), text)
  if (isThere) await fs.unlink(to)
  await fs.symlink(Buffer.from(target, 'latin1'), to)
}

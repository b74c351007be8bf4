/**
 * Runs the calls of `FileBatches` on either side of a copy. A daemon gets each batch in one call, and runs these same
 * functions on its drive. The files of a batch are handled concurrently, so that a drive that must ask other devices
 * first can ask for all of them together.
 */
import type { Path, Stats } from '../api.js'
import type { BuiltFile, SmallFile, WantedFile } from '../api/file-batches.js'
import { fail, ifThere, isDfsError, understood, type DfsError } from '../errors.js'
import { HostFiles, join, type Files } from './host.js'
import { dataRanges } from './sparse.js'
import { Turns } from './turns.js'
import { writeNow } from './write-now.js'

const LOCAL_RENAMES = 4

/** The error of each file, or undefined if it has succeeded. */
export type Outcomes = (DfsError | undefined)[]

export function lstatFiles(files: Files, folder: Path, names: readonly Buffer[]): Promise<(Stats | undefined)[]> {
  return files.lstatFiles?.(folder, names) ?? Promise.all(names.map((name) => lstatOf(files, join(folder, name))))
}

async function lstatOf(files: Files, path: Path): Promise<Stats | undefined> {
  if (files instanceof HostFiles && files.pace.isQuick()) return files.pace.time(() => files.lstatNow(path))
  return ifThere(files.lstat(path))
}

export function readFiles(files: Files, folder: Path, wanted: readonly WantedFile[]): Promise<(Buffer | undefined)[]> {
  const read = ({ name, size }: WantedFile): Promise<Buffer | undefined> =>
    readFile(files, join(folder, name), size).catch((error: unknown) => {
      if (!isDfsError(error)) throw error
      return undefined
    })
  return files.readFiles?.(folder, wanted) ?? Promise.all(wanted.map(read))
}

async function readFile(files: Files, path: Path, size: number): Promise<Buffer | undefined> {
  if (files instanceof HostFiles && files.pace.isQuick()) return files.pace.time(() => files.readNow(path, size))
  const file = await files.open(path, 'r')
  try {
    const data = await file.read(0, size + 1)
    return data.length === size ? data : undefined
  } finally {
    await file.close()
  }
}

/** A daemon's first error is thrown instead of returned, because it does not tell which files have been created. */
export async function makeFiles(
  to: Files,
  folder: Path,
  files: readonly SmallFile[],
  { replaces = false }: { replaces?: boolean } = {},
): Promise<Outcomes> {
  if (to.makeFiles) return to.makeFiles(folder, files, { replaces }).then(() => files.map(() => undefined))
  return outcomesOf(files.map((file) => (replaces ? replaceFile : makeFile)(to, join(folder, file.name), file)))
}

async function replaceFile(to: Files, path: Path, file: SmallFile): Promise<void> {
  const temporary = await to.temporary(path)
  try {
    // Other users can reach this name, so the file stays closed to them until it has its group.
    await makeFile(to, temporary, file, file.owner ? 0o700 : 0o777)
    await to.rename(temporary, path)
  } catch (error) {
    await to.rm(temporary, { force: true }).catch(() => {})
    if (!isDfsError(error)) throw error
    throw fail(
      error.code,
      error.message.replace(temporary.toString(), () => path.toString()),
      error,
    )
  }
}

async function makeFile(to: Files, path: Path, small: SmallFile, firstBits = 0o777): Promise<void> {
  if (to instanceof HostFiles && to.pace.isQuick()) return to.pace.time(() => writeNow(path, small))
  const { mode, atimeMs, mtimeMs, owner, data } = small
  const file = await to.open(path, 'wx', mode & firstBits)
  let made: Stats
  try {
    let size = 0
    for (const [start, end] of dataRanges(data)) await file.write(start, data.subarray(start, (size = end)))
    if (size < data.length) await file.truncate(data.length)
    made = await file.stat()
  } finally {
    await file.close()
  }
  if (owner && (made.uid !== owner.uid || made.gid !== owner.gid)) await to.chown(path, owner.uid, owner.gid)
  // After chown, which clears the setuid and setgid bits.
  if ((made.mode & 0o7777) !== mode) await to.chmod(path, mode)
  await to.utimes(path, atimeMs, mtimeMs)
}

export function placeFiles(files: Files, from: Path, to: Path, built: readonly BuiltFile[]): Promise<Outcomes> {
  const versionOf = (stats: BuiltFile['over']): string => [stats?.type, stats?.size, stats?.mtimeMs].join()
  const place = async ({ name, over }: BuiltFile): Promise<void> => {
    const [source, target] = [join(from, name), join(to, name)]
    if (versionOf(await lstatOf(files, target)) !== versionOf(over))
      throw fail('EEXIST', 'the destination has changed during the copy, or has a name that differs only in case')
    // Node has no rename that refuses to replace.
    await (over || files instanceof HostFiles
      ? files.rename(source, target)
      : files.rename(source, target, { noReplace: true }))
  }
  if (files.placeFiles) return files.placeFiles(from, to, built)
  // A local rename must follow its check closely, and so must not queue behind the rest of the batch.
  const turns = new Turns()
  const laneOf = (i: number): string | undefined => (files instanceof HostFiles ? `${i % LOCAL_RENAMES}` : undefined)
  return outcomesOf(built.map((file, i) => turns.run(laneOf(i), () => place(file))))
}

/** Waits for all tasks, even if one of them has hit a bug. */
async function outcomesOf(tasks: readonly Promise<void>[]): Promise<Outcomes> {
  return (await Promise.allSettled(tasks)).map((result) => {
    if (result.status === 'fulfilled') return undefined
    const error = understood(result.reason)
    if (!error) throw result.reason
    return error
  })
}

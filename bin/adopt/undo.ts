/** `dfs adopt --undo`: puts a plain copy of a folder in the place of its symlink. It only reads the drive. */
import { createHash } from 'node:crypto'
import { unlinkSync } from 'node:fs'
import { posix } from 'node:path'
import { fail, isDfsError } from '../../lib/errors.js'
import { Copier } from '../../lib/transfer/copy.js'
import { HostFiles, join } from '../../lib/transfer/host.js'
import { bytesOf, shown } from '../../lib/util/latin1-paths.js'
import { checkLocalPath } from '../../lib/transfer/local-checks.js'
import { progressOf, type Amounts } from '../../lib/transfer/measure.js'
import { OpenFiles } from '../../lib/transfer/open-files.js'
import { syncFileSystem } from '../../lib/transfer/sync-file-system.js'
import type { Mount } from '../../lib/util/mount-table.js'
import { usage, type Context } from '../context.js'
import { sizeText } from '../local-text.js'
import { pathFields, progressLine, visible, writeJson } from '../output.js'
import { updateLocal } from '../update.js'
import { getsXattr, hostXattrs } from '../xattrs.js'
import type { AdoptOptions } from './adopt.js'
import { copying, type Adoption } from './move.js'
import { noteOrigin, readOrigins } from './origins.js'
import { entryAt, entryPath, linkedFolder, mountsOfDrive, privateMode } from './places.js'
import { entriesBelow } from './survey.js'

/** `refill`: an adoption has not finished, so the folder is still there, and lacks the files that have moved. */
type Return = Adoption & { step: 'copy' | 'refill' | 'none' }

/** As for `dfs get`: other members must not be able to place programs that run as this user. */
const FROM_DRIVE = { modeMask: 0o1777, keepsXattr: getsXattr }

export async function undo(context: Context, folders: readonly string[], options: AdoptOptions): Promise<void> {
  const mounts = await mountsOfDrive(context)
  const say = (line: string): void => (options.json ? undefined : context.say(visible(line)))
  const returns: Return[] = []
  for (const path of new Set(folders.map(entryPath))) returns.push(await planReturn(context, path, mounts))
  for (const one of returns) {
    const [path, target] = [shown(one.path), shown(one.target)]
    if (one.step === 'none') {
      say(`${path} is already an ordinary folder.`)
      continue
    }
    const before = await stateOf(one.target, context.signal)
    say(`Will copy ${target} (${sizeText(before)}) back to ${path}.`)
    if (options.dryRun) continue
    await (one.step === 'copy' ? replaceLink(context, one, before) : refill(context, one))
    say(`${path} is an ordinary folder, which dfs does not sync. The drive still has ${target}.`)
  }
  const results = returns.map(({ path, target, step }) => ({
    ...pathFields(bytesOf(path)),
    ...(step !== 'none' && { target: shown(target) }),
    step,
  }))
  if (options.json) await writeJson({ folders: results })
}

async function planReturn({ config }: Context, path: string, mounts: readonly Mount[]): Promise<Return> {
  await checkLocalPath(bytesOf(posix.dirname(path)), { store: config.store, isSource: false })
  const stats = entryAt(path)
  if (stats && !stats.isDirectory()) {
    const target = await linkedFolder(path, mounts)
    if (target === undefined || !mounts.some((mount) => mount.path === posix.dirname(target)))
      throw usage(
        `${shown(path)} is not a symlink that dfs adopt has made for this drive; use dfs get -r to copy other folders`,
      )
    return { path, name: posix.basename(target), target, step: 'copy' }
  }
  const origin = readOrigins(config.store).find((one) => one.path === path)
  const name = origin?.name ?? posix.basename(path)
  const adoption = { path, name, target: posix.join(mounts[0].path, name) }
  const isInDrive = entryAt(adoption.target)?.isDirectory()
  if (stats) return { ...adoption, step: origin?.isMoving && isInDrive ? 'refill' : 'none' }
  // A crash may have come between removing the symlink and naming the copy.
  if (!isInDrive || !entryAt(posix.dirname(path)))
    throw fail('ENOENT', `${shown(path)}: no such folder; check the path`)
  return { ...adoption, step: 'copy' }
}

/** Reads through the mount, because only that shows the local folders. */
async function replaceLink(context: Context, adoption: Adoption, before: FolderState): Promise<void> {
  const { path, target } = adoption
  const host = new HostFiles(hostXattrs())
  const progress = progressLine(context.quiet, undefined, { hasBar: true })
  const copier: Copier = new Copier(host, host, {
    ...copying(context, FROM_DRIVE),
    onProgress: ({ phase }) => progress.update(progressOf(phase, copier.report, before)),
    onSkip: (file, why) => context.notice(`${file.toString()} ${why}; skipped`),
  })
  const temporary = await host.temporary(bytesOf(path))
  const copy = join(temporary, 'copy')
  try {
    await host.mkdir(temporary, { mode: 0o700 })
    await copier.copy([bytesOf(target)], copy)
    const mode = (await privateMode(target, [path])) & FROM_DRIVE.modeMask
    // Moving a folder to another parent requires write permission for it.
    await host.chmod(copy, mode | 0o200)
    syncFileSystem(Buffer.from(temporary))
    if ((await stateOf(target, context.signal)).digest !== before.digest)
      throw fail('EBUSY', `${shown(target)} has changed during the copy; close the programs that use it, and try again`)
    if (entryAt(path)?.isSymbolicLink()) unlinkSync(bytesOf(path))
    await host.rename(copy, bytesOf(path))
    await host.chmod(bytesOf(path), mode)
    noteOrigin(context.config.store, adoption, false)
  } catch (error) {
    if (isDfsError(error, 'ENOSPC'))
      throw fail('ENOSPC', `the disk is full; ${shown(path)} needs room for a whole copy (${sizeText(before)})`)
    throw error
  } finally {
    progress.end()
    await host.rm(temporary, { recursive: true, force: true })
  }
}

/** Copies the files that the folder lacks, and replaces none. */
async function refill(context: Context, adoption: Adoption): Promise<void> {
  const source = bytesOf(`/${adoption.name}/`)
  const copy = copying(context, FROM_DRIVE)
  await updateLocal(context, [{ path: source, name: source }], bytesOf(adoption.path), {}, copy)
  noteOrigin(context.config.store, adoption, false)
}

type FolderState = Amounts & { digest: string }

/** Throws EBUSY if a file is open for writing, because its later changes would not reach the copy. */
async function stateOf(folder: string, signal: AbortSignal): Promise<FolderState> {
  const open = new OpenFiles()
  const hash = createHash('sha256')
  let [files, bytes] = [0, 0]
  for await (const { path, stats } of entriesBelow(folder, signal)) {
    if (open.isWritable({ source: bytesOf(path), stats }))
      throw fail('EBUSY', `a program has ${shown(path)} open for writing; close that program first`)
    hash.update(`${[path, stats.ino, stats.size, stats.mtimeMs, stats.ctimeMs].join('\0')}\0`, 'latin1')
    if (stats.type !== 'file') continue
    files++
    bytes += stats.size
  }
  return { files, bytes, digest: hash.digest('hex') }
}

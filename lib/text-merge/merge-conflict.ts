/** Implements MergingApi. Other devices see an ordinary save, and the removal of the conflict copy. */
import type { Conflict, MergePreview, Path } from '../api.js'
import { fail } from '../errors.js'
import type { Files } from '../file/files.js'
import { inodeBelow, isInGitDirectory } from '../git/directories.js'
import { permissionsOf } from '../tree/inode-permissions.js'
import { isUnchanged, markContent } from '../tree/content-mark.js'
import { ROOT_INO, type Inode } from '../tree/inode.js'
import { letsOwnerIn, modeForBoth } from '../tree/permissions.js'
import { blake3 } from '../util/blake3.js'
import { conflictAt, keepsAside, type ConflictParts } from '../vfs/conflicts.js'
import type { PathApi } from '../vfs/path-api.js'
import { text } from '../vfs/paths.js'
import type { ConflictBases } from './conflict-bases.js'
import { draftOf, isText, MAX_TEXT_BYTES, mergeTexts, OVERLAP } from './three-way.js'

const MAX_RESULT_BYTES = 4 * MAX_TEXT_BYTES
const NO_BASE = { obstacle: 'this device does not know a version that both have started from' }
const CHOOSE = 'choose a version with --keep'

export interface MergeHost extends ConflictParts {
  readonly paths: PathApi
  readonly files: Files
  readonly conflictBases: ConflictBases
}

export async function previewMerge(host: MergeHost, path: Path): Promise<MergePreview> {
  const preview = await previewOf(host, conflictAt(host, Buffer.from(path)))
  const { mine, base, theirs, obstacle } = preview
  return obstacle === OVERLAP ? { ...preview, draft: draftOf(mine, base!, theirs) } : preview
}

export async function mergeConflict(
  host: MergeHost,
  path: Path,
  { token, from, text: given }: { token: string; from?: Path; text?: string },
): Promise<Buffer[]> {
  const { paths, conflictBases } = host
  if (from !== undefined && given !== undefined)
    throw fail('EINVAL', 'give either the merged text or a file that has it')
  await paths.sync()
  const conflict = conflictAt(host, Buffer.from(path))
  const [file, copy] = [conflict.plain!.path, conflict.aside.path]
  const [isFileSteady, isCopySteady] = [file, copy].map((one) => watch(host, one))
  const preview = await previewOf(host, conflict)
  const check = (): void => {
    if (preview.token !== token || !isFileSteady() || !isCopySteady())
      throw fail(
        'EBUSY',
        `${text(file)} or its conflict copy has changed, or is open for writing; close it and try again`,
      )
  }
  check()
  if (inodeAt(host, file)!.nlink > 1)
    throw fail('EINVAL', `${text(file)} has hard links, which a merge would separate; ${CHOOSE}`)
  const result = from === undefined ? (given ?? preview.merged) : await readText(paths, from, MAX_RESULT_BYTES)
  if (result === null) throw fail('EINVAL', `cannot merge ${text(file)}: ${preview.obstacle}; use --tool, or ${CHOOSE}`)
  const [own, other] = [file, copy].map((one) => permissionsOf(host.tree, inodeAt(host, one)!))
  if (letsOwnerIn(own, other))
    throw fail(
      'EINVAL',
      `the conflict copy of ${text(file)} is private, and has another owner than the file; ${CHOOSE}`,
    )
  const merged = await paths.createUnnamed(file, 0o600)
  try {
    await merged.write(0, Buffer.from(result))
    await merged.sync()
    check()
    // The result takes over the permissions of the file.
    const mode = modeForBoth(own, other)
    if (mode !== own.mode) await paths.chmod(file, mode & 0o7777)
    await merged.place('replace', check)
  } finally {
    await merged.close()
  }
  await paths.sync()
  // A copy that equals the result may be gone already.
  if (isCopySteady()) await paths.rm(copy)
  conflictBases.sweep()
  return inodeAt(host, copy) ? [file, copy] : [file]
}

async function previewOf(host: MergeHost, conflict: Conflict): Promise<MergePreview> {
  const { aside, plain } = conflict
  const copy = inodeAt(host, aside.path)!
  if (aside.type !== 'file' || plain!.type !== 'file' || isInGitDirectory(host.tree, copy.parent))
    throw fail(
      'EINVAL',
      `cannot merge ${text(plain!.path)}: both sides must be files outside of a git directory; ${CHOOSE}`,
    )
  const sides = keepsAside(conflict, 'mine') ? [aside, plain!] : [plain!, aside]
  const [mine, theirs] = await Promise.all(sides.map(({ path }) => readSide(host, path)))
  const base = (await host.conflictBases.get(copy.ino))?.toString() ?? null
  const token = blake3(Buffer.from(JSON.stringify([mine, base, theirs]))).toString('hex')
  // An empty file has no text that could be lost, whatever the two have started from.
  const withoutBase = mine === '' || theirs === '' ? { merged: mine + theirs } : NO_BASE
  const outcome = base === null ? withoutBase : mergeTexts(mine, base, theirs)
  return { mine, theirs, base, merged: null, obstacle: null, ...outcome, token }
}

/** Reads the inode itself, because its name may show a previous version until the content has arrived. */
async function readSide(host: MergeHost, path: Buffer): Promise<string> {
  const bytes = await host.paths.reader.read(inodeAt(host, path)!, 0, MAX_TEXT_BYTES + 1)
  return textOf(Buffer.concat(bytes), path, MAX_TEXT_BYTES)
}

async function readText(paths: PathApi, path: Path, limitBytes: number): Promise<string> {
  const file = await paths.open(path)
  return textOf(await file.read(0, limitBytes + 1).finally(() => file.close()), path, limitBytes)
}

function textOf(bytes: Buffer, path: Path, limitBytes: number): string {
  if (bytes.length <= limitBytes && isText(bytes)) return bytes.toString()
  throw fail('EINVAL', `${text(path)} is not UTF-8 text of up to ${limitBytes >> 20} MiB; ${CHOOSE}`)
}

/** Returns a test of whether the path still has the same content, and no program is about to change it. */
function watch(host: MergeHost, path: Buffer): () => boolean {
  const mark = markContent(inodeAt(host, path)!)
  return () => {
    const now = inodeAt(host, path)
    return now !== undefined && isUnchanged(mark, now) && !now.pending && !host.files.find(now.ino)?.writers
  }
}

function inodeAt({ tree }: MergeHost, path: Buffer): Inode | undefined {
  return inodeBelow(tree, tree.get(ROOT_INO)!, path.toString('latin1'))
}

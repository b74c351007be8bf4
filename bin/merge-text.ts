/** `dfs conflicts diff`, and `resolve` with `--merge` or `--tool`. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtemp, readFile, rm, stat, utimes, writeFile } from 'node:fs/promises'
import { extname, join } from 'node:path'
import { createTwoFilesPatch, FILE_HEADERS_ONLY } from 'diff'
import type { DriveApi, MergePreview, Path } from '../lib/api.js'
import { fail, isDfsError } from '../lib/errors.js'
import { untilAborted } from '../lib/util/until-aborted.js'
import { programFolder } from '../lib/util/program-folder.js'
import { askYesOrNo, canAsk } from './ask.js'
import type { Context } from './context.js'
import { printable, write, writeJson } from './output.js'

const DIFF_MS = 10_000

export async function showDifference(context: Context, path: Path, isJson = false): Promise<void> {
  const preview = await (await context.drive()).previewMerge(path)
  if (isJson) return writeJson(preview)
  await writePatch(preview.mine, 'theirs', preview.theirs)
  if (!context.quiet)
    context.notice(
      preview.obstacle ? `--merge will not work: ${preview.obstacle}` : '--merge can combine these versions',
    )
}

export async function mergeLines(
  context: Context,
  path: Path,
  { json, yes }: { json?: boolean; yes?: boolean },
): Promise<Buffer[]> {
  const drive = await context.drive()
  const { mine, merged, token } = await drive.previewMerge(path)
  if (merged !== null && !json) {
    await writePatch(mine, 'merged', merged)
    if (!yes && canAsk() && !(await askYesOrNo('Save the merged version?'))) throw fail('EINTR', 'nothing was changed')
  }
  return drive.mergeConflict(path, { token })
}

export async function mergeWithTool(context: Context, path: Path, tool: string): Promise<Buffer[]> {
  const drive = await context.drive()
  const preview = await drive.previewMerge(path)
  // Both folders are in memory, so no plaintext reaches a disk.
  const folder = await mkdtemp(join(process.env.XDG_RUNTIME_DIR || '/dev/shm', 'dfs-merge-'))
  const files = ['mine', 'merged', 'theirs'].map((name) => join(folder, name + extname(path.toString()).slice(0, 32)))
  const remove = (): Promise<void> => rm(folder, { recursive: true, force: true })
  const result = await untilAborted(context.signal, runTool(tool, files, preview)).catch(async (error: unknown) => {
    await remove()
    throw error
  })
  const left = await save(drive, path, preview.token, result).catch((error: unknown) => {
    throw isDfsError(error) ? fail(error.code, `${error.message}; your result is in ${files[1]}`) : error
  })
  await remove()
  return left
}

async function runTool(tool: string, files: string[], { mine, base, theirs }: MergePreview): Promise<Buffer> {
  for (const [i, text] of [mine, base ?? '', theirs].entries())
    await writeFile(files[i], text, { mode: i === 1 ? 0o600 : 0o400 })
  await utimes(files[1], 1, 1)
  const child = spawn('/bin/sh', ['-c', `${tool} "$@"`, 'dfs', ...files], { stdio: 'inherit', cwd: programFolder() })
  const [code, signal] = (await once(child, 'exit')) as [number | null, string | null]
  if (code !== 0) throw fail('EIO', `${tool} ended with ${signal ?? `exit code ${code}`}; nothing was changed`)
  if (((await stat(files[1]).catch(() => undefined))?.mtimeMs ?? 1000) === 1000)
    throw fail('EIO', `${tool} did not save the middle file; nothing was changed`)
  return readFile(files[1])
}

async function save(drive: DriveApi, path: Path, token: string, result: Buffer): Promise<Buffer[]> {
  const from = await drive.temporary(path)
  try {
    const file = await drive.open(from, 'wx', 0o600)
    await file.write(0, result).finally(() => file.close())
    return await drive.mergeConflict(path, { token, from })
  } finally {
    await drive.rm(from, { force: true })
  }
}

async function writePatch(mine: string, name: string, text: string): Promise<void> {
  const options = { context: 3, timeout: DIFF_MS, headerOptions: FILE_HEADERS_ONLY }
  const patch = createTwoFilesPatch('mine', name, mine, text, undefined, undefined, options)
  if (patch === undefined) throw fail('E2BIG', 'the versions differ too much to be shown; use --tool')
  await write(patch.replaceAll('\r\n', '\n').replace(/[^\t\n]+/g, (part) => printable(part).toString()))
}

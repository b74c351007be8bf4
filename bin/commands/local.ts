import type { Command } from 'commander'
import type { DriveApi } from '../../lib/api.js'
import type { Conversion, LocalFolder, LocalPatterns } from '../../lib/api/local.js'
import { fail } from '../../lib/errors.js'
import { listOf, plural } from '../../lib/status/wording.js'
import { askYesOrNo, canAsk } from '../ask.js'
import { run, usage, type Context, type GlobalOptions } from '../context.js'
import { comparable, foldersText, sizeText } from '../local-text.js'
import { formatBytes, pathFields, progressLine, visible, writeJson, writeLine } from '../output.js'
import { writeTable } from '../table.js'

interface Options extends GlobalOptions {
  yes?: boolean
  all?: boolean
  json?: boolean
}

type Action = (context: Context, given: string[], options: Options) => Promise<void>

const ACTIONS: Record<string, Action> = { list, add, remove, make, share, move, delete: deleteOrphans }

export function define(command: Command): void {
  command
    .description(
      `Keeps folders such as node_modules out of the shared drive. A local folder works like any other in
a mount, but exists only on the device where it was created. It has no second copy, no history and
no backup. Commands such as dfs ls, and the gateways, do not see it.

  list              Show the patterns and this device's local folders (the default).
  add NAME...       Make new folders with these names local, on all devices; * and ? are wildcards.
  remove NAME...    Remove patterns; existing local folders stay local.
  make PATH         Turn a shared folder into a local one, which deletes it on other devices.
  share PATH        Turn a local folder into a shared one.
  move PATH TO      Put an orphaned folder back into the mount.
  delete PATH...    Delete orphaned folders.

A local folder is orphaned if its parent is deleted on another device. It is kept and listed until
you move or delete it.`,
    )
    .option('-y, --yes', 'with make and delete: do not ask for confirmation')
    .option('--all', 'with delete: delete all orphaned folders')
    .option('--json', 'print one JSON object')
    .addHelpText(
      'after',
      `
Examples:
  dfs local add node_modules target .venv '*.egg-info'
  dfs local make ~/drive/app/node_modules
  dfs local
  dfs local delete /old-app/node_modules`,
    )
    .action((action: string = 'list', given: string[], options: Options) =>
      run(command, (context) => perform(context, action, given, options), { onInterrupt: 'command' }),
    )
}

function perform(context: Context, action: string, given: string[], options: Options): Promise<void> {
  if (!Object.hasOwn(ACTIONS, action))
    throw usage(`unknown action '${action}'; use one of: ${Object.keys(ACTIONS).join(', ')}`)
  if (options.all && action !== 'delete') throw usage('--all applies only to dfs local delete')
  return ACTIONS[action](context, given, options)
}

async function list(context: Context, given: string[], { json }: Options): Promise<void> {
  if (given.length > 0) throw usage('dfs local list takes no arguments')
  const { folders, ...patterns } = await (await context.drive()).localFolders()
  if (json) return writeJson({ ...patterns, folders: folders.map(fieldsOf) })
  await tellPatterns(context, patterns)
  if (folders.length === 0) return context.say('This device has no local folders.')
  const rows = folders.map(({ files, bytes, path, isOrphaned, hidesShared }) => [
    String(files),
    formatBytes(bytes),
    isOrphaned ? 'orphaned' : hidesShared ? 'also shared' : 'local',
    visible(path),
  ])
  await writeTable([['FILES', 'SIZE', 'STATE', 'PATH'], ...rows], [0, 1])
  if (folders.some(({ hidesShared }) => hidesShared))
    context.say('Where the drive also has a shared folder of the same name, mounts show it as "NAME (shared)".')
  if (folders.some(({ isOrphaned }) => isOrphaned))
    context.say('Mounts do not show orphaned folders. Use `dfs local move PATH TO` or `dfs local delete PATH`.')
}

async function add(context: Context, names: string[], { json }: Options): Promise<void> {
  if (names.length === 0) throw usage('dfs local add requires the name of a folder, such as node_modules')
  const patterns = await (await context.drive()).addLocalPatterns(names)
  if (json) return writeJson(patterns)
  await tellPatterns(context, patterns)
  context.say('New folders with these names stay on the device that creates them, without a second copy or history.')
  context.say('Existing folders stay shared. To convert one, run `dfs local make PATH`.')
}

async function remove(context: Context, names: string[], { json }: Options): Promise<void> {
  if (names.length === 0) throw usage('dfs local remove requires a pattern; list them with dfs local')
  const patterns = await (await context.drive()).removeLocalPatterns(names)
  if (json) return writeJson(patterns)
  await tellPatterns(context, patterns)
  context.say('Existing local folders stay local. To convert one, run `dfs local share PATH`.')
}

async function tellPatterns(context: Context, { patterns }: LocalPatterns): Promise<void> {
  if (patterns.length === 0) context.say('There are no patterns. Add one with `dfs local add NAME`.')
  else if (!context.quiet) await writeLine(`Patterns: ${visible(patterns.join(', '))}`)
}

async function make(context: Context, given: string[], { yes, json }: Options): Promise<void> {
  if (given.length !== 1) throw usage('dfs local make requires exactly one path')
  const drive = await context.drive()
  const path = await context.path(given[0])
  const { signal } = context
  const size = sizeText(await drive.makeLocal(path, { dryRun: true, signal }))
  await confirm(context, yes, `${visible(path)} (${size}) ${await lossText(drive)}`, 'Make it local?')
  const progress = progressLine(context.quiet)
  const result = await drive.makeLocal(path, { signal }, progress.update).finally(() => progress.end())
  if (!result.isOriginalRemoved)
    context.notice('some files changed at the last moment and are still shared; mounts show them in "NAME (shared)"')
  return tellConversion(context, path, result, 'local', json)
}

async function lossText(drive: DriveApi): Promise<string> {
  const others = (await drive.devices()).filter((device) => !device.isThisDevice && !device.isDiscarded)
  const where = others.length > 0 ? `, including on ${visible(listOf(others.map(({ name }) => name)))}` : ''
  return `will be deleted from the shared drive${where}. Only this device will have it, without history or backups`
}

async function share(context: Context, given: string[], { json }: Options): Promise<void> {
  if (given.length !== 1) throw usage('dfs local share requires exactly one path')
  const drive = await context.drive()
  const path = await context.path(given[0])
  const progress = progressLine(context.quiet)
  const result = await drive.shareLocal(path, { signal: context.signal }, progress.update).finally(() => progress.end())
  if (!result.isOriginalRemoved)
    context.notice('some files changed at the last moment and are still in a local folder; see dfs local')
  return tellConversion(context, path, result, 'shared', json)
}

async function tellConversion(
  context: Context,
  path: string | Buffer,
  result: Conversion,
  state: string,
  json = false,
): Promise<void> {
  if (json) return writeJson({ ...pathFields(Buffer.from(path)), ...result })
  context.say(`${visible(path)} is now a ${state} folder (${sizeText(result)}).`)
}

async function move(context: Context, given: string[], { json }: Options): Promise<void> {
  if (given.length !== 2) throw usage('dfs local move requires the path of an orphaned folder, and a new path for it')
  const [orphan] = await orphansAt(context, [given[0]])
  const path = Buffer.from(await context.path(given[1]))
  await (await context.drive()).moveLocal(orphan.id, path)
  if (json) return writeJson(fieldsOf({ ...orphan, path, isOrphaned: false }))
  context.say(`Moved the local folder ${visible(orphan.path)} to ${visible(path)}.`)
}

async function deleteOrphans(context: Context, given: string[], { yes, all = false, json }: Options): Promise<void> {
  if (all === given.length > 0) throw usage('dfs local delete requires either the paths of orphaned folders or --all')
  const drive = await context.drive()
  const orphans = all
    ? (await drive.localFolders()).folders.filter(({ isOrphaned }) => isOrphaned)
    : await orphansAt(context, given)
  const loss = `${visible(foldersText(orphans))} will be deleted for good`
  if (orphans.length > 0) await confirm(context, yes, loss, 'Delete?')
  for (const { id } of orphans) {
    if (context.signal.aborted) throw fail('EINTR', 'interrupted')
    await drive.deleteLocal(id)
  }
  if (json) return writeJson({ deleted: orphans.map(fieldsOf) })
  context.say(`Deleted ${plural(orphans.length, 'orphaned folder')}.`)
}

async function orphansAt(context: Context, given: string[]): Promise<LocalFolder[]> {
  const { folders } = await (await context.drive()).localFolders()
  const byPath = new Map(folders.map((folder) => [comparable(folder.path), folder]))
  const found = new Set<LocalFolder>()
  for (const argument of given) {
    const folder = byPath.get(comparable(await context.path(argument)))
    if (!folder) throw fail('ENOENT', `${argument} is not a local folder; list them with dfs local`)
    if (!folder.isOrphaned) throw fail('EINVAL', `${argument} is not orphaned; use mv or rm in a mount instead`)
    found.add(folder)
  }
  return [...found]
}

/** States what will be lost, also with --yes. */
async function confirm(context: Context, yes = false, loss: string, question: string): Promise<void> {
  if (yes) return context.notice(loss)
  if (!canAsk()) throw usage(`${loss}; add --yes to confirm`)
  if (!(await askYesOrNo(`Warning: ${loss}.\n${question}`))) throw fail('EINTR', 'canceled; nothing was changed')
}

function fieldsOf(folder: LocalFolder): object {
  return { ...folder, ...pathFields(folder.path) }
}

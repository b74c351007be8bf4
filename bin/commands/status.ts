import type { Command } from 'commander'
import type { DriveApi, Path } from '../../lib/api.js'
import { Client } from '../../lib/client/client.js'
import { fail, isDfsError } from '../../lib/errors.js'
import { verdictAfterDeath } from '../../lib/status/verdict.js'
import { run, usage, type Context, type GlobalOptions } from '../context.js'
import { writeChunks, writeChunksJson, type NextPage } from '../chunk-listing.js'
import { namesIn } from '../device-names.js'
import { storeCommands } from '../here.js'
import { formatStats, statsFields } from '../listing.js'
import { whyUnseen } from '../local-text.js'
import { mountedDrives } from '../other-drives.js'
import { pathFields, writeJson, writeLine, visible } from '../output.js'
import { aboutStore } from '../own-store.js'
import { formatPath, formatStatus } from '../status-text.js'
import { StateFile } from '../../lib/client/daemon-state.js'

interface Options extends GlobalOptions { json?: boolean; chunks?: boolean; fetch?: boolean; verbose?: boolean }

export function define(command: Command): void {
  command
    .description(`Says whether your files are up to date and on other devices too, and what to do if they are not. A summary of
the drive and its devices follows. With a path, it shows how much of that file or folder is on this device, and for a
file, whether this is the only copy.`)
    .option('-v, --verbose', 'also show technical details')
    .option('--chunks', 'for a file: show its SHA-256, its chunks, and the devices that have each chunk')
    .option('--fetch', 'with --chunks: download missing data to compute the SHA-256')
    .option('--json', 'print everything as JSON')
    .addHelpText('after', `
Examples:
  dfs status
  dfs status --verbose
  dfs status --json | jq -r .verdict.level
  dfs status /photos/1.jpg
  dfs status /photos/1.jpg --chunks`)
    .action((path: string | undefined, options: Options) => run(command, async (context) => {
      if (options.chunks && path === undefined) throw usage('--chunks requires the path of a file')
      if (options.fetch && !options.chunks) throw usage('--fetch requires --chunks')
      const drive = await open(context)
      if (path !== undefined) return showPath(context, drive, await context.onePath(path), options)
      const [status, devices] = await Promise.all([drive.status(), drive.devices()])
      const isRunning = drive instanceof Client
      const found = status.verdict!
      const { store, storeFrom, node } = context.config
      const verdict = !isRunning && new StateFile(store).exists ? verdictAfterDeath(found) : found
      const otherDrives = storeFrom === 'default' && !node ? await mountedDrives(status.pid) : undefined
      if (options.json) return writeJson({ ...status, verdict, daemon: isRunning, otherDrives })
      const hint = (text: string): string => storeFrom === 'option' && !node ? aboutStore(text, store, storeCommands(command)) : text
      return writeLine(formatStatus({ ...status, verdict }, devices, { isRunning, isVerbose: options.verbose ?? false, hint, otherDrives }))
    }))
}

/** During the first sync, `dfs mount` has the store locked and there is no daemon to ask yet. */
async function open(context: Context): Promise<DriveApi> {
  try {
    return await context.drive()
  } catch (error) {
    if (isDfsError(error, 'STORE_MISSING') && context.config.storeFrom === 'default' && process.stderr.isTTY) {
      for (const { store, mountpoints } of await mountedDrives()) context.notice(`another drive is mounted on ${mountpoints.join(', ')}; select it with --store ${store}`)
    }
    if (!isDfsError(error, 'STORE_LOCKED')) throw error
    const stored = (await import('../doctor/stored.js')).readStored(context.config.store)
    if (typeof stored === 'string' || !stored.isJoining) throw error
    throw fail('STORE_LOCKED', 'this device has joined a drive and is waiting for its first sync; if that takes long, run dfs doctor', error)
  }
}

async function showPath(context: Context, drive: DriveApi, path: Path, options: Options): Promise<void> {
  const unseen = await whyUnseen(context, drive, path)
  if (unseen !== undefined) throw fail('ENOENT', unseen)
  const stats = await drive.lstat(path)
  const copies = stats.type === 'file' ? await drive.copiesOf(path) : undefined
  const locality = stats.type === 'file' || stats.type === 'directory' ? await drive.locality(path) : undefined
  const fields = { ...pathFields(path), ...statsFields(stats), ...locality, ...copies }
  const page: NextPage = (from) => context.working((onProgress) => drive.chunksOf(path, { from, fetch: options.fetch ?? false }, onProgress))
  if (options.json) return options.chunks ? writeChunksJson(fields, page) : writeJson(fields)
  const nameOf = await namesIn(drive)
  await writeLine(`${formatStats(stats)} ${visible(path)}`)
  if (locality) await writeLine(formatPath(locality, copies, nameOf))
  if (options.chunks) await writeChunks(page, nameOf)
}

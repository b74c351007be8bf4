import { writeFile } from 'node:fs/promises'
import { InvalidArgumentError, type Command } from 'commander'
import type { DriveApi, Path, VersionEvent } from '../../lib/api.js'
import { hasWildcards } from '../../lib/client/wildcards.js'
import { run, usage, type Context, type GlobalOptions } from '../context.js'
import { namesIn, type NameOf } from '../device-names.js'
import { formatBytes, nameFields, printable, visible, write, writeJson } from '../output.js'
import { readLines } from '../log-lines.js'
import { formatSpan, formatTime } from '../time.js'

interface Options extends GlobalOptions { json?: boolean; n: number; proof?: string; recursive?: boolean }

export function define(command: Command): void {
  command
    .description(`Shows the history of a file, newest first: when it was created, written, renamed and deleted, and
on which device. For a folder, shows what was created, renamed and deleted in it. With -r, also
shows writes, and everything in its subfolders. PATH may be a file or folder that has been deleted.
A save that replaces the file is one line; --json lists its steps. Use \`dfs restore\` to get a
previous version back.

The retention setting determines how far back the history goes, for example \`dfs config set
retention 30d\`.`)
    .option('-n <count>', 'maximum number of events to show', (value) => {
      if (!/^\d{1,9}$/.test(value) || Number(value) === 0) throw new InvalidArgumentError('Use a number of at least 1')
      return Number(value)
    }, 100)
    .option('-r, --recursive', 'show everything that happened below a folder')
    .option('--proof <file>', 'with --order chain: write a proof of when the file\'s current contents were in the drive')
    .option('--json', 'print one JSON object')
    .addHelpText('after', `
Examples:
  dfs log /report.odt
  dfs log -n 20 /photos
  dfs log -r /
  dfs log /contract.pdf --proof contract.proof`)
    .action((path: string, options: Options) => run(command, async (context) => {
      if (options.proof !== undefined && options.recursive) throw usage('--proof applies to a single file, and cannot be combined with -r')
      const drive = await context.drive()
      if (options.proof !== undefined) return prove(context, drive, path, options.proof)
      const read = (at: Path) => {
        const versions = (limit: number) => drive.versions(at, { limit, recursive: options.recursive })
        return options.json ? versions(options.n) : readLines(versions, options.n)
      }
      let log = await read(await context.path(path))
      // A name with wildcards may be that of a file that was deleted.
      if (log.events.length === 0 && hasWildcards(path)) log = await read(await context.onePath(path))
      if (options.json) {
        return writeJson({ retentionMs: log.retentionMs, from: log.fromMs === null ? null : new Date(log.fromMs).toISOString(), events: log.events.map(fields), earlier: log.earlier })
      }
      const nameOf = await namesIn(drive)
      for (const e of log.events) await line(e, nameOf)
      for (const { mtimeMs, size } of log.earlier ?? []) context.say(`An earlier version of ${formatBytes(size)}, modified at ${formatTime(mtimeMs)}, can still be restored.`)
      if (log.fromMs === null) context.notice('history is off; turn it on with dfs config set retention auto')
      else if (log.events.length === 0) context.say(`No changes since ${formatTime(log.fromMs)}. The history does not go back further (retention is ${formatSpan(log.retentionMs)}).`)
    }))
}

function fields({ path, from, timeMs, ...rest }: VersionEvent) {
  const { name, nameBase64 } = nameFields(path)
  const was = from && nameFields(from)
  return {
    time: new Date(timeMs).toISOString(), timeMs, path: name, ...(nameBase64 !== undefined && { pathBase64: nameBase64 }),
    ...(was && { from: was.name, ...(was.nameBase64 !== undefined && { fromBase64: was.nameBase64 }) }), ...rest,
  }
}

async function line(e: VersionEvent, nameOf: NameOf): Promise<void> {
  const who = `${visible(nameOf({ device: e.device, name: e.deviceName }) || 'an unknown device')}${e.isThisDevice ? ' (this device)' : ''}`
  const place = e.block === undefined ? '' : e.block ? `  block ${e.block.height}, confirmations: ${e.block.confirms}` : '  not in a block yet'
  const size = e.size === null ? '' : `  ${formatBytes(e.size)}`
  const from = e.from && !e.isSave ? [Buffer.from('  from '), Buffer.from(printable(e.from))] : []
  await write(Buffer.concat([Buffer.from(`${formatTime(e.timeMs)}  ${(e.isSave ? 'saved' : WORDS[e.what]).padEnd(8)}  `), Buffer.from(printable(e.path)), ...from, Buffer.from(`${size}  ${who}${place}\n`)]))
}

/** Waits for the block that has it, if it is new. */
async function prove(context: Context, drive: DriveApi, path: string, out: string): Promise<void> {
  if (!drive.prove) throw usage('a storage device cannot create proofs; use a device that can read the drive')
  const proof = await drive.prove(await context.onePath(path, 'followed'))
  await writeFile(out, proof)
  context.say(`Wrote ${out}. Anyone with the file and this proof can check it with dfs verify, without access to the drive.`)
}

const WORDS: Record<VersionEvent['what'], string> = { created: 'created', written: 'written', renamed: 'renamed', linked: 'linked', deleted: 'deleted', aside: 'conflict' }

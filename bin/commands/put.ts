import type { Command } from 'commander'
import { addAbortSignal } from 'node:stream'
import type { Path } from '../../lib/api.js'
import { Copier } from '../../lib/transfer/copy.js'
import { HostFiles } from '../../lib/transfer/host.js'
import { measure, ofWhole } from '../../lib/transfer/measure.js'
import { roomCheck } from '../../lib/transfer/room.js'
import { pathOf } from '../arguments.js'
import { privacyOptions } from '../copy-permissions.js'
import { run, usage, type GlobalOptions } from '../context.js'
import { hostXattrs, putsXattr } from '../xattrs.js'
import { progressLine, writeJson } from '../output.js'
import { shellWord } from '../../lib/util/shell-word.js'
import { standardInput } from '../../lib/util/standard-input.js'
import type { UpdateWishes } from '../update.js'

type Options = GlobalOptions & UpdateWishes & { recursive?: boolean }

const SLASH = 0x2f
/** More would be no line that a person copies. */
const MAX_SHOWN = 10

export function define(command: Command): void {
  command
    .usage('[options] SOURCE... TARGET')
    .description(`Copies files and folders from this machine into the drive. If TARGET is an existing folder, the
sources are copied into it; otherwise the copy is named TARGET. Use - as SOURCE to read standard
input. The drive does not need to be mounted.

Preserves permissions, times, ACLs, extended attributes, symlinks, hard links and sparse files,
and also owners when run as root. Each file or new folder appears only when it is complete, so
Ctrl-C leaves no partial files. When the command returns, the data is safely on this device's
disk. On a terminal, it then prints the command that copies the files back.

With --update or --move, the command continues where it stopped when you run it again, and a SOURCE
that ends with a slash stands for the contents of that folder. If the drive has a file already, this
device takes its contents from the source instead of downloading them.`)
    .option('-r, --recursive', 'copy folders and their contents')
    .option('-u, --update', 'copy only new and changed files, and skip those that are newer in the drive')
    .option('--move', 'remove each source once its copy is on disk and verified; replaces files only with --update')
    .option('--dry-run', 'with --update or --move: list what would be copied, and change nothing')
    .option('--force', 'with --move: accept an unchecked key, and a source on a network or FUSE file system')
    .option('--json', 'print a summary as one JSON object')
    .addHelpText('after', `
Examples:
  dfs put report.pdf /
  dfs put -r photos /2024
  dfs put -r --move ~/Sync.old/ /
  tar c src | dfs put - /backup.tar`)
    .action((args: string[], options: Options) => run(command, async (context) => {
      const sources = args.slice(0, -1)
      if (sources.length === 0) throw usage(`${command.name()} requires a source and a target; see dfs ${command.name()} --help`)
      if (sources.includes('-') && sources.length > 1) throw usage('cannot combine standard input (-) with other sources')
      const isUpdate = options.update || options.move
      if (options.dryRun && !isUpdate) throw usage('--dry-run requires --update or --move')
      if (options.force && !options.move) throw usage('--force requires --move')
      if (isUpdate && sources[0] === '-') throw usage('cannot use --update or --move with standard input')
      const copying = {
        isRecursive: options.recursive ?? false, keepOwners: process.geteuid?.() === 0, modeMask: 0o7777, signal: context.signal,
        keepsXattr: putsXattr, onXattrsLost: (why: string) => context.notice(`${why}; skipping this attribute and others like it`),
      }
      if (isUpdate) return (await import('../update.js')).updateDrive(context, sources.map(pathOf), args.at(-1)!, options, copying)
      const drive = await context.drive()
      const target = await context.target(args.at(-1)!)
      const progress = progressLine(context.quiet)
      const host = new HostFiles(hostXattrs())
      const copier: Copier = new Copier(host, drive, {
        ...copying, ...await privacyOptions(context, drive), checkRoom: roomCheck(drive, context.signal),
        onProgress: (p) => onProgress(p), onSkip: (path, why) => context.warn(`${path.toString()} ${why}; skipped`),
      })
      // Only who sees it needs to know how much there is.
      const onProgress = progress.isShown && sources[0] !== '-' ? ofWhole(measure(host, sources.map(pathOf), context.signal), copier.report, progress.update) : progress.update
      try {
        const report = sources[0] === '-'
          ? await copier.fromStream(addAbortSignal(context.signal, standardInput()), target)
          : await copier.copy(sources.map(pathOf), target)
        await drive.sync()
        progress.end()
        if (options.json) await writeJson(report)
        else if (process.stdout.isTTY && copier.places.length > 0 && copier.places.length <= MAX_SHOWN) context.say(getBack(copier.places, report.directories > 0, options.store))
      } finally {
        progress.end()
      }
    }, { onInterrupt: 'command' }))
}

/** The command that copies all of it to the current folder. */
function getBack(places: readonly Path[], hasFolders: boolean, store: string | undefined): string {
  const paths = places.map((path) => {
    const bytes = Buffer.from(path)
    return shellWord(bytes[0] === SLASH ? bytes : Buffer.concat([Buffer.of(SLASH), bytes]))
  })
  return ['dfs', ...(store === undefined ? [] : ['--store', shellWord(Buffer.from(store))]), 'get', ...(hasFolders ? ['-r'] : []), ...paths, '.'].join(' ')
}

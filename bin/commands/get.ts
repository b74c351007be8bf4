import type { Command } from 'commander'
import type { Path } from '../../lib/api.js'
import { contentOf } from '../../lib/transfer/content.js'
import { Copier } from '../../lib/transfer/copy.js'
import { HostFiles } from '../../lib/transfer/host.js'
import { measure, ofWhole } from '../../lib/transfer/measure.js'
import { pathOf } from '../arguments.js'
import { privacyOptions } from '../copy-permissions.js'
import { run, usage, type GlobalOptions } from '../context.js'
import { hostXattrs, getsXattr } from '../xattrs.js'
import { progressLine, write, writeJson } from '../output.js'

type Options = GlobalOptions & { recursive?: boolean; json?: boolean; update?: boolean; dryRun?: boolean }

export function define(command: Command): void {
  command
    .usage('[options] SOURCE... TARGET')
    .description(`Copies files and folders from the drive to this machine. If TARGET is an existing folder, the
sources are copied into it; otherwise the copy is named TARGET. Use - as TARGET to write to
standard output. The drive does not need to be mounted.

Preserves permissions (except set-user-ID and set-group-ID), times, ACLs, user.* extended
attributes, symlinks, hard links and sparse files, and also owners when run as root. Each file or
new folder appears only when it is complete, so Ctrl-C leaves no partial files.

With --update, you can repeat the command to resume a copy or to keep it current. It never deletes
anything, and a SOURCE that ends with a slash stands for the contents of that folder.`)
    .option('-r, --recursive', 'copy folders and their contents')
    .option('-u, --update', 'copy only new and changed files, and skip those that are newer in TARGET')
    .option('--dry-run', 'with --update: list what would be copied, and change nothing')
    .option('--json', 'print a summary as one JSON object')
    .addHelpText('after', `
Examples:
  dfs get /report.pdf .
  dfs get -r /2024 ~/photos
  dfs get -r --update / ~/plain
  dfs get /backup.tar - | tar x`)
    .action((args: string[], options: Options) => run(command, async (context) => {
      const target = args.at(-1)!
      const sources = args.slice(0, -1)
      if (sources.length === 0) throw usage(`${command.name()} requires a source and a target; see dfs ${command.name()} --help`)
      if (options.dryRun && !options.update) throw usage('--dry-run requires --update')
      if (options.update && target === '-') throw usage('cannot use --update with standard output')
      const drive = await context.drive()
      if (target === '-') {
        if (options.json) throw usage('cannot use --json when the file is written to standard output')
        for await (const { path } of context.paths(sources, 'followed')) {
          for await (const block of contentOf(drive, path)) {
            context.signal.throwIfAborted()
            await write(block)
          }
        }
        return
      }
      const progress = progressLine(context.quiet)
      const copying = {
        // A drive may be shared: others must not be able to place programs that run as root.
        isRecursive: options.recursive ?? false, keepOwners: process.geteuid?.() === 0, modeMask: 0o1777, signal: context.signal,
        ...await privacyOptions(context, drive),
        keepsXattr: getsXattr, onXattrsLost: (why: string) => context.notice(`${why}; skipping this attribute and others like it`),
      }
      const copier: Copier = new Copier(drive, new HostFiles(hostXattrs()), {
        ...copying, onProgress: (p) => onProgress(p), onSkip: (path, why) => context.warn(`${path.toString()} ${why}; skipped`),
      })
      let onProgress = progress.update
      try {
        const from: { path: Path; name: Path }[] = []
        for await (const { path, shown } of context.paths(sources, options.recursive ? 'itself' : 'followed')) from.push({ path, name: shown })
        if (options.update) return await (await import('../update.js')).updateLocal(context, from, pathOf(target), options, copying)
        if (progress.isShown) onProgress = ofWhole(measure(drive, from.map(({ path }) => path), context.signal), copier.report, progress.update)
        const report = await copier.copy(from, pathOf(target))
        if (options.json) await writeJson(report)
      } finally {
        progress.end()
      }
    }, { onInterrupt: 'command' }))
}

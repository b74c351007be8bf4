import type { Command } from 'commander'
import { run, usage, type GlobalOptions } from '../context.js'
import { adopt, type AdoptOptions } from '../adopt/adopt.js'
import { undo } from '../adopt/undo.js'

type Options = GlobalOptions & AdoptOptions & { undo?: boolean }

export function define(command: Command): void {
  command
    .description(
      `Moves folders of this machine into the mounted drive, and leaves a symlink in the place of each.
If the drive has a folder of the same name, for example from another machine, the two are joined.

The command says what it will do, and asks first on a terminal. It moves files as \`dfs put --move\`
does: each original is removed once its copy is on disk and verified. A folder is replaced only
when it is empty, so files that differ from the drive's stay, unless you add --keep-both. If
you interrupt the command, run it again to continue.

It refuses your home folder, and folders that dfs or your login needs before the drive is mounted.`,
    )
    .option('--as <name>', "the name of the folder in the drive (default: the folder's own)")
    .option('-u, --update', "let a newer file replace the drive's version")
    .option('--keep-both', "keep the files that differ from the drive's as conflict copies")
    .option('--undo', 'copy each folder back in place of its symlink; the drive does not change')
    .option('--dry-run', 'say what would be done, and change nothing')
    .option('-y, --yes', 'do not ask for confirmation')
    .option('--force', 'accept an unchecked key, key files, symlinks that would break, and network file systems')
    .option('--json', 'print one JSON object')
    .addHelpText(
      'after',
      `
Examples:
  dfs adopt ~/Documents ~/Pictures
  dfs adopt --as work-notes ~/work/notes
  dfs adopt --undo ~/Pictures`,
    )
    .action((folders: string[], options: Options) =>
      run(
        command,
        (context) => {
          const forMove = (['as', 'update', 'force'] as const).find((name) => options[name] !== undefined)
          if (options.undo && forMove) throw usage(`cannot use --${forMove} with --undo`)
          if (options.keepBoth && (options.undo || options.update))
            throw usage(`cannot use --keep-both with --${options.undo ? 'undo' : 'update'}`)
          if (options.as !== undefined && folders.length > 1) throw usage('--as requires a single folder')
          return (options.undo ? undo : adopt)(context, folders, options)
        },
        { onInterrupt: 'command' },
      ),
    )
}

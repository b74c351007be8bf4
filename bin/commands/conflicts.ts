import { Option, type Command } from 'commander'
import type { Conflict, ConflictSide, Keep } from '../../lib/api.js'
import { listOf } from '../../lib/status/wording.js'
import { run, usage, type GlobalOptions } from '../context.js'
import { namesIn, type NameOf } from '../device-names.js'
import { formatBytes, pathFields, printable, visible, write, writeJson, writeLine } from '../output.js'

interface Options extends GlobalOptions { json?: boolean; keep?: Keep }

export function define(command: Command): void {
  command
    .description(`Lists or resolves conflicts. A conflict occurs when two devices change the same file before they
have synced. dfs keeps both versions: the later one has the original name, and the earlier one
becomes a conflict copy named \`name (conflict, DEVICE, DATE).ext\`. Both are ordinary files, so you
can also leave them, or rename or delete one yourself.

\`dfs conflicts resolve PATH --keep SIDE\` resolves a conflict on all devices. PATH is either of the
two files, or a folder for all conflicts below it. \`--keep mine\` keeps the version that this device
wrote; if it wrote both or neither, that is the file with the original name. \`--keep theirs\` keeps
the other version. The version that you keep gets the original name, and the other is deleted.
\`--keep both\` renames the conflict copy to \`name (2).ext\`.

Conflicts inside a git directory need no attention, and are not listed.`)
    .addOption(new Option('--keep <side>', 'with resolve: the version to keep').choices(['mine', 'theirs', 'both']))
    .option('--json', 'print one JSON object')
    .addHelpText('after', `
Examples:
  dfs conflicts
  dfs conflicts resolve /report.odt --keep mine
  dfs conflicts resolve /photos --keep both
  dfs conflicts resolve '/a (conflict, desk, 2026-05-01).txt' --keep both`)
    .action((action: string | undefined, path: string | undefined, options: Options) => run(command, async (context) => {
      if (action === undefined) {
        if (options.keep !== undefined) throw usage('--keep applies only to dfs conflicts resolve PATH')
        const drive = await context.drive()
        const conflicts = await drive.conflicts()
        if (options.json) return writeJson({ conflicts: conflicts.map((c) => ({ ...fields(c.aside), with: c.plain && fields(c.plain) })) })
        if (conflicts.length === 0) return context.say('There are no conflicts.')
        const nameOf = await namesIn(drive)
        for (const c of conflicts) await show(c, nameOf)
        return
      }
      if (action !== 'resolve') throw usage(`unknown action '${action}'; use dfs conflicts, or dfs conflicts resolve PATH --keep SIDE`)
      if (path === undefined || options.keep === undefined) throw usage('dfs conflicts resolve requires a path and --keep: dfs conflicts resolve PATH --keep mine|theirs|both')
      const drive = await context.drive()
      const left = await drive.resolveConflict(await context.path(path), options.keep)
      await drive.sync()
      if (options.json) return writeJson({ left: left.map(pathFields) })
      context.say(`Resolved. Kept ${listOf(left.map((p) => visible(p)))}`)
    }))
}

function fields({ path, mtimeMs, ...rest }: ConflictSide) {
  return { ...pathFields(path), ...rest, mtime: new Date(mtimeMs).toISOString(), mtimeMs }
}

async function show({ aside, plain }: Conflict, nameOf: NameOf): Promise<void> {
  await line(aside, '', nameOf)
  if (plain) await line(plain, '  conflicts with ', nameOf)
  else await writeLine('  the file that it conflicted with no longer exists')
}

async function line(s: ConflictSide, indent: string, nameOf: NameOf): Promise<void> {
  const who = `${visible(nameOf({ device: s.device, name: s.deviceName }) || 'an unknown device')}${s.isThisDevice ? ' (this device)' : ''}`
  await write(Buffer.concat([Buffer.from(indent), Buffer.from(printable(s.path)), Buffer.from(`  ${s.type === 'file' ? formatBytes(s.size) : s.type}, ${who}, ${new Date(s.mtimeMs).toLocaleString('sv-SE')}\n`)]))
}

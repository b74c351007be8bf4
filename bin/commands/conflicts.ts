import { Option, type Command } from 'commander'
import type { Conflict, ConflictSide, Keep } from '../../lib/api.js'
import { listOf } from '../../lib/status/wording.js'
import { run, usage, type GlobalOptions } from '../context.js'
import { noticeFields, showNotices } from '../notices.js'
import { namesIn, type NameOf } from '../device-names.js'
import { formatBytes, pathFields, printable, visible, write, writeJson, writeLine } from '../output.js'
import { withSides } from '../../lib/calls/results.js'

interface Options extends GlobalOptions { json?: boolean; keep?: Keep; merge?: boolean; tool?: string; yes?: boolean }

export function define(command: Command): void {
  command
    .description(`Lists or resolves conflicts. A conflict occurs when two devices change the same file before they
have synced. dfs keeps both versions: one has the original name, not always the later one. The other
becomes a conflict copy named \`name (conflict, DEVICE, DATE).ext\`. Both are ordinary files, so you
can also leave them, or rename or delete one yourself.

\`dfs conflicts resolve PATH --keep SIDE\` resolves a conflict on all devices. PATH is either of the
two files, or a folder for all conflicts below it. \`--keep mine\` keeps the version that this device
wrote. If it wrote both or neither, that is the file with the original name, unless the copy has
this device's later save of it. \`--keep theirs\` keeps the other version. Both are refused if later writes may have swapped their meaning.
The version that you keep gets the original name, and the other is deleted.
\`--keep both\` renames the conflict copy to \`name (2).ext\`.

For a text file, \`dfs conflicts diff PATH\` shows the differences, and \`--merge\` combines the edits
of both devices unless they overlap. \`--tool\` runs a program with three files: your version, the
last common version, and the other version. Save the result in the middle one.

A folder that makes sense only as a whole, such as a Mercurial repository or a browser profile, is
listed as one conflict. Specify that folder as PATH to get the version of one device, or both.
\`--keep current\` keeps the folder as it is now. The versions that you do not keep go to the trash,
with any work that was done in them since.

In a git repository, conflict branches are listed. Merge or delete them with git.

The list ends with the notices of the last week, such as files that came back from a trash, or that
may be two versions of one document.`)
    .addOption(new Option('--keep <side>', 'with resolve: the version to keep').choices(['mine', 'theirs', 'both', 'current']))
    .option('--merge', 'with resolve: show the merged text, and save it')
    .option('--tool <command>', 'with resolve: merge by hand with a program such as meld or vimdiff')
    .option('-y, --yes', 'with --merge: do not ask for confirmation')
    .option('--json', 'print one JSON object')
    .addHelpText('after', `
Examples:
  dfs conflicts
  dfs conflicts diff /notes.md
  dfs conflicts resolve /notes.md --merge
  dfs conflicts resolve /notes.md --tool meld
  dfs conflicts resolve /report.odt --keep mine
  dfs conflicts resolve /photos --keep both
  dfs conflicts resolve /project/.hg --keep theirs
  dfs conflicts resolve '/a (conflict, desk, 2026-05-01).txt' --keep both`)
    .action((action: string | undefined, path: string | undefined, options: Options) => run(command, async (context) => {
      const ways = (['keep', 'merge', 'tool'] as const).filter((way) => options[way] !== undefined)
      if (action !== 'resolve' && ways.length > 0) throw usage(`--${ways[0]} applies only to dfs conflicts resolve PATH`)
      if (options.yes && !options.merge) throw usage('--yes requires --merge')
      if (action === undefined || (action === 'list' && path === undefined)) {
        const drive = await context.drive()
        const [conflicts, notices] = [await drive.conflicts(), await drive.mergeNotices()]
        if (options.json) return writeJson({ conflicts: conflicts.map((c) => withSides(c, fields)).map(({ aside, plain, ...rest }) => ({ ...aside, with: plain, ...rest })), notices: notices.map(noticeFields) })
        if (conflicts.length === 0) context.say(notices.length === 0 ? 'There are no conflicts.' : 'There are no conflict copies.')
        const nameOf = await namesIn(drive)
        for (const c of conflicts) await show(c, nameOf)
        return showNotices(notices)
      }
      const merging = () => import('../merge-text.js')
      if (action === 'diff') {
        if (path === undefined) throw usage('dfs conflicts diff requires a path')
        return (await merging()).showDifference(context, await context.path(path), options.json)
      }
      if (action !== 'resolve') throw usage(`unknown action '${action}'; use dfs conflicts, dfs conflicts diff PATH, or dfs conflicts resolve PATH --keep SIDE`)
      if (path === undefined || ways.length !== 1 || options.tool === '') throw usage('dfs conflicts resolve requires a path and --keep mine|theirs|both|current, --merge or --tool COMMAND')
      const drive = await context.drive()
      const meant = await context.path(path)
      const left = options.keep ? await drive.resolveConflict(meant, options.keep)
        : options.tool ? await (await merging()).mergeWithTool(context, meant, options.tool) : await (await merging()).mergeLines(context, meant, options)
      await drive.sync()
      if (options.json) return writeJson({ left: left.map(pathFields) })
      context.say(`Resolved. Kept ${listOf(left.map((p) => visible(p)))}`)
    }, { onInterrupt: options.tool ? 'command' : 'end' }))
}

function fields({ path, mtimeMs, ...rest }: ConflictSide) {
  return { ...pathFields(path), ...rest, mtime: new Date(mtimeMs).toISOString(), mtimeMs }
}

async function showFolder(path: Buffer, { kind, isMixed, versions, missing }: NonNullable<Conflict['folder']>, nameOf: NameOf): Promise<void> {
  await writeLine(`${visible(path)}  ${kind}, changed on several devices${isMixed ? '; do not use it until you have chosen a version' : ''}`)
  for (const version of versions) {
    if (version.device === null) await writeLine(`  version ${visible(version.path)}  in use, counts as ${version.isThisDevice ? 'mine' : 'theirs'}`)
    else await line(version, `  ${version.isComplete ? '' : 'incomplete '}version ${version.path.equals(path) ? 'in use ' : ''}`, nameOf)
  }
  for (const name of missing) await writeLine(`  the version from ${visible(name)} has not arrived`)
}

async function show({ aside, plain, folder, branch }: Conflict, nameOf: NameOf): Promise<void> {
  if (folder) return showFolder((plain ?? aside).path, folder, nameOf)
  if (branch) return writeLine(`${visible((plain ?? aside).path)}  has the conflict branch ${visible(branch.name)}; merge it with git, and then delete it`)
  await line(aside, '', nameOf)
  if (plain) await line(plain, '  conflicts with ', nameOf)
  else await writeLine('  the file that it conflicted with no longer exists')
}

async function line(s: ConflictSide, indent: string, nameOf: NameOf): Promise<void> {
  const who = `${visible(nameOf({ device: s.device, name: s.deviceName }) || 'an unknown device')}${s.isThisDevice ? ' (this device)' : ''}`
  await write(Buffer.concat([Buffer.from(indent), Buffer.from(printable(s.path)), Buffer.from(`  ${s.type === 'file' ? formatBytes(s.size) : s.type}, ${who}, ${new Date(s.mtimeMs).toLocaleString('sv-SE')}\n`)]))
}

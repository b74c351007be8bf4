import type { Command } from 'commander'
import { run, usage, type Context, type GlobalOptions } from '../context.js'
import { isFileInDrive } from '../file-in-drive.js'
import { writeJson, writeLine } from '../output.js'
import { makeOutputPrivate } from '../private-output.js'

interface Options extends GlobalOptions { readOnly?: boolean; storage?: boolean; print?: boolean; check?: boolean; json?: boolean }

const MEANING = {
  full: 'Anyone with this key can read and change everything in the drive.',
  'read-only': 'Anyone with this key can read everything in the drive.',
  storage: 'Anyone with this key can store and serve the encrypted data, but cannot read it.',
}

const IN_DRIVE = 'this copy of the key is inside the drive, so it would be lost with the drive, and read-only devices can read it; move it somewhere else, such as a USB stick'

export function define(command: Command): void {
  command
    .description(`Prints a key of the drive, for \`dfs join\` and for recovery. The key alone gives full access to the
drive. Keep a copy in a safe place, and share it only with people you trust with all your files.
For less access, share the read-only key or the storage key. If you redirect the output into a
file, dfs makes that file private.

If all devices are lost, you need the full key to recover the drive from a backup or a storage
device. Put it on paper with --print, then type it in with --check to make sure that the copy is
right. \`dfs status\` reminds you until you have done that. A store that was created on a desktop
is then sealed with your keyring.

Once a removal has ended the original key, each call issues a new key. \`dfs devices --keys\` lists
the keys, and \`dfs devices remove\` ends one.`)
    .option('--read-only', 'print a key that can read files but not change them')
    .option('--storage', 'print a key for a storage device, which holds encrypted data and cannot read it')
    .option('--print', 'write a sheet for printing, with the key, a QR code and instructions')
    .option('--check', 'verify a copy of a key, typed on the terminal or read from standard input')
    .option('--json', 'print one JSON object')
    .addHelpText('after', `
Examples:
  dfs key
  dfs key --read-only
  dfs key > /media/usb/drive.key
  dfs key --print | lp
  dfs key --check
  dfs key --check < /media/usb/drive.key`)
    .action((options: Options) => run(command, async (context) => {
      if (options.readOnly && options.storage) throw usage('use either --read-only or --storage, not both')
      if (options.check) return check(context, options)
      if (options.print && options.json) throw usage('use either --print or --json, not both')
      const kind = options.readOnly ? 'read-only' : options.storage ? 'storage' : 'full'
      const drive = await context.drive()
      if (!makeOutputPrivate()) context.notice('other users may be able to read the file with the key, and its permissions cannot be changed; keep it where only you can reach it')
      if (kind === 'full' && await isFileInDrive(context, 1)) context.notice(IN_DRIVE)
      const key = await drive.key(kind)
      const isNew = (await import('../../lib/keys/capability.js')).parseKey(key).ticket !== undefined
      if (isNew && kind !== 'storage' && process.stderr.isTTY && !context.quiet) context.notice('this new key opens a backup only after its next run; keep your previous key until then')
      if (options.print) {
        const { formatKeySheet } = await import('../key-sheet.js')
        const { name: driveName, drive: driveId } = await drive.status()
        return writeLine(formatKeySheet({ key, kind, driveName, driveId, date: new Date() }))
      }
      if (options.json) return writeJson({ kind, key })
      await writeLine(key)
      if (!process.stdout.isTTY || context.quiet) return
      process.stderr.write(`${MEANING[kind]}${isNew ? ' It is a new key; dfs devices --keys lists all that are valid.' : ''}\n`)
    }))
}

async function check(context: Context, options: Options): Promise<void> {
  const other = options.print ? '--print' : options.readOnly ? '--read-only' : options.storage ? '--storage' : undefined
  if (other) throw usage(`--check cannot be combined with ${other}; it accepts every kind of key, and tells you which kind it is`)
  if (await isFileInDrive(context, 0)) throw usage(`${IN_DRIVE}, and check it there`)
  // The store is opened afterwards: it must not stay locked while a person types, or while `dfs key` feeds the pipe.
  const text = process.stdin.isTTY ? await (await import('../typed-key.js')).typedKey() : await (await import('../key-input.js')).keyFromInput(context)
  const result = await (await context.drive()).checkKey(text)
  if (result.whyNotRecorded !== undefined) context.notice(`the check was not recorded, so dfs status may go on reminding you: ${result.whyNotRecorded}`)
  if (options.json) await writeJson(result)
  else context.say(`This is a valid ${result.kind} key of this drive.${result.kind === 'full' ? '' : ' To recover the drive, you need the full key.'}`)
  await (await import('../keyring-seal.js')).sealIfDue(context, { checked: result.kind, isJson: options.json ?? false })
}

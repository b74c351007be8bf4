import type { Command } from 'commander'
import { run, usage, type GlobalOptions } from '../context.js'
import { writeJson, writeLine } from '../output.js'

interface Options extends GlobalOptions { readOnly?: boolean; storage?: boolean; json?: boolean }

const MEANING = {
  full: 'Anyone with this key can read and change everything in the drive.',
  'read-only': 'Anyone with this key can read everything in the drive.',
  storage: 'Anyone with this key can store and serve the encrypted data, but cannot read it.',
}

export function define(command: Command): void {
  command
    .description(`Prints the key of the drive, which other devices need for \`dfs join\`. The key alone gives full
access to the drive and cannot be revoked. Keep a copy in a safe place, and share it only with
people you trust with all your files. For less access, share the read-only key or the storage key.`)
    .option('--read-only', 'print a key that can read files but not change them')
    .option('--storage', 'print a key for a storage device, which holds encrypted data and cannot read it')
    .option('--json', 'print one JSON object')
    .addHelpText('after', `
Examples:
  dfs key
  dfs key --read-only
  dfs key > /media/usb/drive.key`)
    .action((options: Options) => run(command, async (context) => {
      if (options.readOnly && options.storage) throw usage('use either --read-only or --storage, not both')
      const kind = options.readOnly ? 'read-only' : options.storage ? 'storage' : 'full'
      const key = await (await context.drive()).key(kind)
      if (options.json) return writeJson({ kind, key })
      await writeLine(key)
      if (process.stdout.isTTY && !context.quiet) process.stderr.write(`${MEANING[kind]}\n`)
    }))
}

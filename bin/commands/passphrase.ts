import { existsSync } from 'node:fs'
import { stat } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import type { Command } from 'commander'
import { isDfsError } from '../../lib/errors.js'
import { findSecret } from '../../lib/keys/keyring.js'
import { changePassphrase, sealOf, setAwaitsKeyring } from '../../lib/keys/keyfile.js'
import { normalPassphrase } from '../../lib/keys/passphrase-forms.js'
import { readPassphrase } from '../../lib/keys/passphrase.js'
import { recoveryKeysAmong } from '../../lib/membership/recovery-keys.js'
import { storeMissing } from '../../lib/service/launch.js'
import { unitOfStore } from '../../lib/service/systemd/install.js'
import { passphraseOfUnit } from '../../lib/service/systemd/unit-file.js'
import { run, usage, type Context, type GlobalOptions } from '../context.js'
import { moveToKeyring, SEALED } from '../keyring-seal.js'
import { writeJson } from '../output.js'

interface Options extends GlobalOptions {
  remove?: boolean
  keyring?: boolean
  newPassphraseFile?: string
  json?: boolean
}

const UNPROTECTED = 'Anyone who can read the store now has its key.'

export function define(command: Command): void {
  command
    .description(
      `Sets, changes or removes the passphrase that encrypts the key in this device's store. The drive can
stay mounted. Other devices have their own passphrases, and are not affected.

dfs asks for the current passphrase, if there is one, and twice for the new one. In a script, give
the current one with --passphrase-file and the new one with --new-passphrase-file. If you have
forgotten the current one, give the key of the drive in its place.

With --keyring, your desktop's keyring takes the place of a passphrase, and opens the store when you
log in. Run \`dfs key --check\` first, because only the key opens the store if the keyring is lost.

Copies and backups of the store that were made earlier still open as they did before.`,
    )
    .option('--keyring', "seal the store with your desktop's keyring")
    .option('--remove', 'remove the passphrase, or stop using the keyring')
    .option('--new-passphrase-file <file>', 'read the new passphrase from this file, or - for standard input')
    .option('--json', 'print one JSON object')
    .addHelpText(
      'after',
      `
Examples:
  dfs passphrase
  dfs passphrase --keyring
  dfs passphrase --remove
  dfs passphrase --passphrase-file drive.key
  dfs passphrase --passphrase-file old.txt --new-passphrase-file new.txt`,
    )
    .action((options: Options) => run(command, (context) => change(context, options, command.optsWithGlobals())))
}

async function change(context: Context, options: Options, globals: GlobalOptions): Promise<void> {
  const { store, passphraseFile } = context.config
  const { remove = false, newPassphraseFile } = options
  if (remove && newPassphraseFile !== undefined) throw usage('use either --remove or --new-passphrase-file, not both')
  if (newPassphraseFile === '') throw usage('--new-passphrase-file requires a file name, but its value is empty')
  const path = join(store, 'keys')
  if (!existsSync(path)) throw storeMissing(store)
  const { isSealed: hadPassphrase, keyring, awaitsKeyring } = await sealOf(path)
  if (options.keyring) {
    if (remove || newPassphraseFile !== undefined)
      throw usage('--keyring cannot be combined with --remove or --new-passphrase-file')
    const isDone = keyring !== undefined && (await findSecret(keyring)).state === 'found'
    if (!isDone) await moveToKeyring(context)
    if (options.json) return writeJson({ store, hadPassphrase, hasPassphrase: true, usesKeyring: true })
    return context.say(isDone ? 'The store is already sealed with your keyring.' : SEALED)
  }
  if (remove && awaitsKeyring) await setAwaitsKeyring(path, false)
  if (hadPassphrase && passphraseFile === '-' && newPassphraseFile === '-')
    throw usage('cannot read both passphrases from standard input; put one of them in a file')
  if (
    !hadPassphrase &&
    !remove &&
    (globals.passphraseFile ?? globals.passphraseCommand) !== undefined &&
    newPassphraseFile === undefined
  )
    throw usage('--passphrase-file gives the current passphrase, and this store has none; use --new-passphrase-file')

  process.umask(0o077)
  let chosen: Buffer | undefined
  try {
    if (hadPassphrase || !remove) {
      const next = async (): Promise<Buffer | undefined> => {
        if (remove) return undefined
        const typed = await context.checkNewPassphrase(await readNew(newPassphraseFile))
        chosen = normalPassphrase(typed)
        return typed
      }
      const recoveryKeys = hadPassphrase ? [] : await validKeys(context)
      await changePassphrase(path, { current: () => context.passphrase(), next, recoveryKeys })
      await tellOutdatedFiles(context, chosen, globals.passphraseFile === undefined ? passphraseFile : undefined)
    }
  } finally {
    chosen?.fill(0)
  }
  if (options.json) return writeJson({ store, hadPassphrase, hasPassphrase: !remove })
  if (keyring !== undefined) context.say('The store no longer uses the keyring.')
  context.say(keyring !== undefined && remove ? UNPROTECTED : outcome(hadPassphrase && keyring === undefined, remove))
}

/** Empty if the store cannot be opened now. Its next opening adds them. */
async function validKeys(context: Context): Promise<Buffer[]> {
  try {
    const drive = await context.drive()
    return recoveryKeysAmong(await drive.memberKeys(), (await drive.status()).keyKind)
  } catch (error) {
    if (isDfsError(error)) return []
    throw error
  } finally {
    await context.close()
  }
}

async function readNew(file: string | undefined): Promise<Buffer> {
  if (file !== undefined)
    return readPassphrase(file === '-' ? { from: 'stdin' } : { from: 'file', path: resolve(file) })
  return readPassphrase({ from: 'prompt', prompt: 'New passphrase: ', confirm: true, option: '--new-passphrase-file' })
}

function outcome(hadPassphrase: boolean, isRemoved: boolean): string {
  if (isRemoved) return hadPassphrase ? `Removed the passphrase. ${UNPROTECTED}` : 'This store has no passphrase.'
  return hadPassphrase
    ? 'Changed the passphrase. Earlier copies of the store still open with the old one.'
    : 'Set the passphrase. If you forget it, the key of the drive opens the store in its place; see `dfs key --print`.'
}

/** A running daemon does not read the passphrase again, so an outdated file would go unnoticed until the next start. */
async function tellOutdatedFiles(
  context: Context,
  chosen: Buffer | undefined,
  defaultFile: string | undefined,
): Promise<void> {
  const unit = unitOfStore(context.config.store)
  const used = unit && passphraseOfUnit(unit.text)
  const hasCommand = unit?.text.includes('DFS_PASSPHRASE_COMMAND=')
  if (chosen && (hasCommand || context.config.passphraseCommand))
    context.notice('make sure that your passphrase command prints the new passphrase before the next start')
  if (unit && !chosen && used) {
    context.notice(
      `the service ${unit.name} still reads ${used.file}; run dfs service install again before you delete that file`,
    )
  } else if (unit && chosen && !hasCommand) {
    const until = `the service ${unit.name} cannot start again until you`
    if (!used)
      context.notice(
        `${until} save the passphrase in a file and run dfs service install again with --passphrase-file FILE`,
      )
    else if (used.isEncrypted)
      context.notice(`${until} encrypt the new passphrase with systemd-creds encrypt --name=passphrase - ${used.file}`)
    else if (!(await contains(used.file, chosen))) context.notice(`${until} put the new passphrase in ${used.file}`)
  }
  if (!chosen || defaultFile === undefined || defaultFile === '-' || defaultFile === used?.file) return
  if (!(await contains(defaultFile, chosen)))
    context.notice(
      `commands read the passphrase from ${defaultFile} (DFS_PASSPHRASE_FILE); put the new one in that file`,
    )
}

/** Whether a file holds this normalized passphrase. A pipe is not read, because that could block. */
async function contains(path: string, passphrase: Buffer): Promise<boolean> {
  if (!(await stat(path).catch(() => undefined))?.isFile()) return false
  try {
    return normalPassphrase(await readPassphrase({ from: 'file', path })).equals(passphrase)
  } catch (error) {
    if (isDfsError(error)) return false
    throw error
  }
}

/** Lists the local paths that a drive depends on, so that `dfs put --move` does not move them into that drive. */
import { readlinkSync, statSync } from 'node:fs'
import { isAbsolute, resolve } from 'node:path'
import { fileURLToPath } from 'node:url'
import type { DriveApi } from '../lib/api.js'
import { expandHome, loadConfig, type Config } from '../lib/config.js'
import { passphraseOfUnit } from '../lib/service/systemd/unit-file.js'
import { unitsIn } from '../lib/service/systemd/units.js'
import { unescape } from '../lib/util/mount-table.js'
import { readNote } from '../lib/util/note-file.js'
import { orElse } from '../lib/util/processes.js'

/** The environment of a daemon has the passphrase files of the command that started it, one on each line. */
const INHERITED = 'DFS_STARTED_WITH_FILES'
const SHELL_WORD = /(?:"[^"]*"|'[^']*'|[^\s"'<>|;&()=])+/g

/** Call this before starting a daemon. Later commands need no passphrase, so only the daemon knows of its file. */
export function passOnPassphraseFiles(config: Config): void {
  process.env[INHERITED] = passphraseFiles(config, '.').join('\n')
}

export function neededPaths(
  config: Config,
  { backend, backups = [], mailboxes = [] }: Awaited<ReturnType<DriveApi['status']>>,
  daemonPid: number | undefined,
): string[] {
  const units = [...unitsIn('user'), ...unitsIn('system')]
  return [
    config.store,
    ...passphraseFiles(config, '.'),
    ...(daemonPid === undefined ? [] : passphraseFilesOf(daemonPid)),
    ...units.flatMap(({ text }) => passphraseOfUnit(text)?.file ?? []),
    ...[...readNote('/etc/fstab').matchAll(/^[^#\n]*\bpassphrase_file=([^\s,]+)/gm)].map(([, path]) => unescape(path)),
    // The folders of backups and mailboxes may hang, and their marker files protect them.
    ...(backend?.address?.startsWith('file:') ? [fileURLToPath(backend.address)] : []),
    ...[backend, ...backups, ...mailboxes].flatMap((target) =>
      target?.address?.startsWith('plugin:') ? [...new URL(target.address).searchParams.values()] : [],
    ),
  ].filter((path) => isAbsolute(path) && path !== '/')
}

/** The passphrase file, or the files that the passphrase command names. */
function passphraseFiles({ passphraseFile, passphraseCommand = '' }: Config, cwd: string): string[] {
  if (passphraseFile !== undefined) return [passphraseFile]
  return [...passphraseCommand.matchAll(SHELL_WORD)].flatMap(([word]) =>
    orElse<string[]>([], () => {
      const path = resolve(cwd, expandHome(word.replace(/["']/g, '')))
      return statSync(path).isFile() ? [path] : []
    }),
  )
}

function passphraseFilesOf(pid: number): string[] {
  const [args, variables] = ['cmdline', 'environ'].map((name) => readNote(`/proc/${pid}/${name}`).split('\0'))
  const env: NodeJS.ProcessEnv = {}
  for (const [name, value] of variables.map(splitAtEquals)) env[name] = value
  // `dfs serve` is its own daemon, and has read its settings itself.
  const words = args.flatMap((arg) => (arg.startsWith('--') ? splitAtEquals(arg) : arg))
  const option = (name: string): string | undefined => words.findLast((_, i) => words[i - 1] === name)
  const options = { passphraseFile: option('--passphrase-file'), passphraseCommand: option('--passphrase-command') }
  const own = orElse<string[]>([], () => {
    const cwd = readlinkSync(`/proc/${pid}/cwd`)
    return passphraseFiles(loadConfig({ options, env, cwd }), cwd)
  })
  return [...own, ...(env[INHERITED]?.split('\n') ?? [])]
}

function splitAtEquals(text: string): string[] {
  return text.split(/=(.*)/s, 2)
}

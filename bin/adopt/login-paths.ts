/** Knows the folders that have to be readable before the drive is mounted, and so cannot be in it. */
import { readdirSync } from 'node:fs'
import { homedir } from 'node:os'
import { isAbsolute, join } from 'node:path'
import { unitDir, unitsIn } from '../../lib/service/systemd/units.js'
import { latin1Of, shown } from '../../lib/util/latin1-paths.js'
import { realPath } from '../../lib/transfer/local-checks.js'
import { entriesAlong } from '../../lib/transfer/needed-files.js'
import { packageRoot } from '../../lib/util/installation.js'
import { isWithin } from '../../lib/util/mount-table.js'
import { readNote } from '../../lib/util/note-file.js'
import { orElse } from '../../lib/util/processes.js'

interface Need {
  by: 'the system' | 'your login' | 'dfs'
  /** Neither these nor any folder in them can be adopted. */
  trees?: string[]
  /** These cannot be adopted, but the folders in them can. */
  paths?: string[]
}

const words = (text: string): string[] => text.split(/\s+/)
const SYSTEM: Need = {
  by: 'the system',
  trees: words('/bin /boot /etc /lib /lib64 /proc /sbin /sys /usr /nix /snap /var/lib /var/log /var/spool'),
  paths: words('/dev /home /media /mnt /opt /run /tmp /var/cache /var/tmp'),
}
const LOGIN_FILES = words(`.profile .bash_profile .bash_login .bashrc .zshenv .zprofile .zshrc .xprofile .xsession
  .xsessionrc .xinitrc .pam_environment .ssh/authorized_keys`)
/** The first and last ids of ordinary users (login.defs(5)). */
const [UID_MIN, UID_MAX] = [1000, 60000]

/** Says why the folder at a real path in Latin-1 cannot move into the drive, as the rest of a sentence about it. */
export function whyNeededEarly(folder: string): string | undefined {
  const homes = homeFolders()
  const home = homes.find((one) => isWithin(real(one), folder))
  if (home !== undefined)
    return `${real(home) === folder ? 'is a' : 'contains a'} home folder; name the folders in it, such as ${join(home, 'Documents')}`
  const own = homes.filter((one) => one === homedir() || isWithin(folder, real(one)))
  for (const { by, trees = [], paths = [] } of [SYSTEM, ...own.map(loginNeeds), dfsNeeds()]) {
    const when = `${by} needs before the drive is mounted`
    for (const path of [...trees, ...paths]) {
      if (real(path) === folder) return `is a folder that ${when}`
      const inner = entriesAlong(path).find((entry) => isWithin(latin1Of(entry.path), folder))
      if (inner) return `contains ${inner.path}, which ${when}${inner.path === path ? '' : `, as ${path}`}`
    }
    // A home folder may be below /usr or /var/lib.
    const isInHome = (tree: string): boolean =>
      own.some((one) => isWithin(real(one), tree) && isWithin(folder, real(one)))
    const outer = trees.map(real).find((tree) => isWithin(folder, tree) && !isInHome(tree))
    if (outer !== undefined) return `is in ${shown(outer)}, which ${when}`
  }
  return undefined
}

/** A base directory of the XDG specification. */
export function xdgFolder(kind: 'CONFIG' | 'DATA' | 'STATE' | 'CACHE', home = homedir()): string {
  const chosen = process.env[`XDG_${kind}_HOME`]
  if (chosen && isAbsolute(chosen) && home === homedir()) return chosen
  return join(home, { CONFIG: '.config', DATA: '.local/share', STATE: '.local/state', CACHE: '.cache' }[kind])
}

function real(path: string): string {
  return latin1Of(realPath(path))
}

function homeFolders(): string[] {
  const accounts = readNote('/etc/passwd')
    .split('\n')
    .map((line) => line.split(':'))
  const people = accounts.filter(([, , uid]) => uid === '0' || (Number(uid) >= UID_MIN && Number(uid) <= UID_MAX))
  return [...new Set([homedir(), ...people.map((fields) => fields[5] ?? '')])].filter((home) => isAbsolute(home))
}

function loginNeeds(home: string): Need {
  const [config, data, state, cache] = (['CONFIG', 'DATA', 'STATE', 'CACHE'] as const).map((kind) =>
    xdgFolder(kind, home),
  )
  const below = (folder: string, names: string[]): string[] => names.map((name) => join(folder, name))
  // Dotfile managers link single files to a folder of their own.
  const linked = [unitDir('user', { XDG_CONFIG_HOME: config }), ...below(config, ['autostart', 'environment.d'])]
  return {
    by: 'your login',
    trees: [
      ...below(home, words('.ssh .gnupg .password-store .pki .local/bin')),
      ...below(config, words('systemd autostart environment.d dconf')),
      ...below(data, words('systemd keyrings kwalletd dbus-1')),
      join(state, 'dfs'),
    ],
    paths: [
      ...[config, data, state, cache, ...below(home, ['.config', '.local', ...LOGIN_FILES])],
      ...linked.flatMap((folder) =>
        below(
          folder,
          orElse([], () => readdirSync(folder)),
        ),
      ),
    ],
  }
}

/** The move itself protects stores, back ends and passphrase files. */
function dfsNeeds(): Need {
  const lines = [...unitsIn('user'), ...unitsIn('system')].flatMap(({ text }) => text.match(/^ExecStart=.*/gm) ?? [])
  const named = lines.flatMap((line) => [...line.matchAll(/"(\/[^"]+)"|(?<=[ =:])(\/\S+)/g)].map((m) => m[1] ?? m[2]))
  return { by: 'dfs', trees: [packageRoot()], paths: [process.execPath, process.argv[1], ...named] }
}

/**
 * Warns of programs that copy names or contents out of a mount, where the passphrase of the store does not protect them.
 * docs/reference/keys.md has the same list.
 */
import { existsSync } from 'node:fs'
import { homedir } from 'node:os'
import { join } from 'node:path'
import { isKeyFileSealed } from '../../lib/keys/keyfile.js'
import { isWithin, readMountTable, type Mount } from '../../lib/util/mount-table.js'
import { readNote } from '../../lib/util/note-file.js'
import { processFolders } from '../../lib/util/processes.js'
import { findProgram } from '../../lib/util/start-program.js'
import { ok, skipped, warning, type Outcome } from './check.js'
import { runningIndexers } from './indexers.js'

export interface CopyFacts {
  mountpoints: readonly string[]
  table: readonly Mount[]
  /** The text of updatedb.conf. Undefined if updatedb is not installed. */
  updatedb: string | undefined
  isKde: boolean
  hasThumbnails: boolean
  /** The desktop searches that read a mount. */
  indexers: readonly { name: string; fix: string }[]
}

export async function checkCopies(store: string, mountpoints: readonly string[]): Promise<Outcome> {
  if (mountpoints.length === 0) return skipped('The drive is not mounted.')
  if (!(await isKeyFileSealed(join(store, 'keys')).catch(() => false))) return skipped('The store is not sealed.')
  const { XDG_CURRENT_DESKTOP: desktop = '', XDG_CACHE_HOME: cache } = process.env
  return copiesOutcome({
    mountpoints,
    table: (await readMountTable()) ?? [],
    updatedb: findProgram('updatedb') || existsSync('/etc/updatedb.conf') ? readNote('/etc/updatedb.conf') : undefined,
    isKde:
      desktop.split(':').includes('KDE') ||
      processFolders().some((folder) => /^(plasmashell|dolphin)$/m.test(readNote(`${folder}/comm`))),
    hasThumbnails: existsSync(join(cache || join(homedir(), '.cache'), 'thumbnails')),
    indexers: await runningIndexers(mountpoints, 'names'),
  })
}

export function copiesOutcome(facts: CopyFacts): Outcome {
  const found: [text: string, fix: string][] = []
  if (facts.isKde)
    found.push(['KDE may move deleted files to the trash in your home folder.', 'In KDE, delete with Shift+Delete.'])
  if (facts.mountpoints.some((dir) => isScannedByUpdatedb(dir, facts)))
    found.push(['updatedb records all file names for locate.', 'Add fuse.dfs to PRUNEFS in /etc/updatedb.conf.'])
  if (facts.hasThumbnails)
    found.push([
      'File managers keep thumbnails in your home folder.',
      'Turn thumbnails off, and delete ~/.cache/thumbnails.',
    ])
  for (const { name, fix } of facts.indexers) found.push([`${name} keeps an index of the drive.`, fix])
  if (found.length === 0) return ok('Found no program that copies files or their names out of the mount.')
  return warning(
    `Sealing the store does not protect what other programs copy out of the mount. ${found.map(([text]) => text).join(' ')}`,
    `Encrypt the system's disk, or prevent the copies. ${found.map(([, fix]) => fix).join(' ')}`,
  )
}

/** By updatedb.conf(5). updatedb runs as root, which FUSE keeps out of a user's mount unless that has allow_other. */
function isScannedByUpdatedb(dir: string, { updatedb, table }: CopyFacts): boolean {
  if (updatedb === undefined) return false
  const list = (name: string): string[] =>
    new RegExp(`^\\s*${name}\\s*=\\s*"([^"\\n]*)"`, 'm').exec(updatedb)?.[1].match(/\S+/g) ?? []
  const path = Buffer.from(dir).toString('latin1')
  const options = table.findLast((mount) => mount.path === path)?.options ?? []
  const prunedTypes = list('PRUNEFS').map((type) => type.toLowerCase())
  // A mount that another one covers, such as that of an automount, does not count.
  const along = new Map(table.filter((mount) => isWithin(path, mount.path)).map((mount) => [mount.path, mount.type]))
  return (
    (options.includes('allow_other') || options.includes('user_id=0')) &&
    ![...along.values()].some((type) => prunedTypes.includes(type.toLowerCase())) &&
    !list('PRUNEPATHS').some((pruned) => isWithin(dir, pruned)) &&
    !list('PRUNENAMES').some((name) => dir.split('/').includes(name))
  )
}

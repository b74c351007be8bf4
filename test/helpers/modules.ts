/** Dependencies for programs that tests run outside the repository. */
import { mkdirSync, readdirSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { SQLITE_PACKAGE } from '../../lib/util/sqlite.js'
import { REPOSITORY } from './run.js'

/** Gives `dir` the repository's node_modules, in which better-sqlite3 is the version that works with this Node. */
export function linkModules(dir: string): void {
  const [from, to] = [REPOSITORY, dir].map((root) => join(root, 'node_modules'))
  mkdirSync(to)
  for (const name of readdirSync(from))
    symlinkSync(join(from, name === 'better-sqlite3' ? SQLITE_PACKAGE : name), join(to, name))
}

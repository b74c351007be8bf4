/** Dependencies for programs that tests run outside the repository. */
import { mkdirSync, readdirSync, symlinkSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { REPOSITORY } from './run.js'

/** The packages that release 1.2 needs under another name or in an earlier version, with their names in package.json. */
export const RELEASED_MODULES = {
  'better-sqlite3-13': 'better-sqlite3',
  '@noble/curves': 'released-curves',
  '@scure/bip39': 'released-bip39',
}

/** Gives `dir` the repository's node_modules. `renamed` maps further names to the packages that they stand for. */
export function linkModules(dir: string, renamed: Record<string, string> = {}): void {
  const [from, to] = [REPOSITORY, dir].map((root) => join(root, 'node_modules'))
  const names = readdirSync(from).flatMap((name) =>
    name.startsWith('@') ? readdirSync(join(from, name)).map((inner) => `${name}/${inner}`) : name,
  )
  for (const name of new Set([...names, ...Object.keys(renamed)])) {
    mkdirSync(dirname(join(to, name)), { recursive: true })
    symlinkSync(join(from, renamed[name] ?? name), join(to, name))
  }
}

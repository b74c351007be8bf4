/** Checks that the manual lists the settings, environment variables and exit codes of the code. */
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import test from 'brittle'
import { EXIT } from '../../bin/exit-codes.js'
import { parseLines } from '../../lib/config.js'
import { parseChain } from '../../lib/order/chain/rules.js'
import { SETTINGS_PAGE, withCurrentTables } from '../docs/settings-page.js'
import { REPOSITORY } from '../helpers/run.js'

/** Names that look like settings, but are not meant for users. */
const UNDOCUMENTED = new Set([
  // Tests shorten these delays.
  'DFS_ASIDE_AFTER_MS',
  'DFS_EVICT_AFTER_MS',
  'DFS_KEEP_SECONDS',
  // Tests make batches and caches small.
  'DFS_KNOBS',
  // Tests have no second disk for backups.
  'DFS_TMPFS_IS_DISK',
  // The supervisor passes these to its daemon.
  'DFS_SUPERVISED_BY',
  'DFS_SUPERVISOR_SECRET',
  'DFS_SUPERVISOR_SOCKETS',
  // A command passes this to the daemon that it starts.
  'DFS_STARTED_WITH_FILES',
  // dfs only warns that it ignores this one.
  'DFS_PASSPHRASE',
  // The daemon only removes the folders of drives from it.
  'NODE_PATH',
  // A setting of Node, which backends.md describes.
  'NODE_EXTRA_CA_CERTS',
])
const NAME = '(?:DFS|NODE|REPLICATION)_[A-Z_]+|HTTP_PORT'
/** Matches a name in quotes, as a property of `env`, or in the pattern of a parameter that receives the environment. */
const USE = new RegExp(`'(${NAME})'|\\benv\\.(${NAME})\\b|\\b(${NAME})\\b(?=[^{}]*\\}: NodeJS\\.ProcessEnv)`, 'g')

/** The cells of each row of the first table below a heading, without backticks. */
function tableRows(page: string, heading: string): string[][] {
  const text = readFileSync(join(REPOSITORY, 'docs/reference', page), 'utf8')
  const table = /^\|[^]*?\n(?!\|)/m.exec(text.split(`# ${heading}\n`)[1])![0]
  const rows = table.trim().replaceAll('`', '').split('\n').slice(2)
  return rows.map((row) => row.slice(2, -2).split(' | '))
}

function variablesInCode(): string[] {
  const names = new Set<string>()
  for (const folder of ['bin', 'lib', 'mount']) {
    for (const file of readdirSync(join(REPOSITORY, folder), { recursive: true, encoding: 'utf8' })) {
      if (!file.endsWith('.ts')) continue
      for (const match of readFileSync(join(REPOSITORY, folder, file), 'utf8').matchAll(USE)) {
        names.add(match[1] ?? match[2] ?? match[3])
      }
    }
  }
  return [...names].filter((name) => !UNDOCUMENTED.has(name)).sort()
}

test('the generated tables of settings.md are up to date', (t) => {
  const page = readFileSync(SETTINGS_PAGE, 'utf8')
  t.ok(page === withCurrentTables(page), 'if not, run node dist/test/docs/settings-page.js')
})

test('generating replaces a stale table, and fails without its markers', async (t) => {
  const page = withCurrentTables(readFileSync(SETTINGS_PAGE, 'utf8'))
  const stale = page.replace(/^\| `retention` .*\n/m, '')
  t.not(stale, page)
  t.is(withCurrentTables(stale), page)
  await t.exception(() => withCurrentTables('# Settings\n'), /no markers/)
})

test('settings.md lists exactly the environment variables that the code reads', (t) => {
  const listed = tableRows('settings.md', 'Environment').map(([name]) => name)
  t.alike(listed.sort(), variablesInCode())
})

test('settings.md says which variables are read from .env', (t) => {
  for (const [name, , isRead] of tableRows('settings.md', 'Environment')) {
    t.is(isRead, parseLines(`${name}=1\n`, {}).entries.has(name) ? 'yes' : 'no', name)
  }
})

test('chain.md lists the settings of a chain with their defaults', (t) => {
  const listed = tableRows('chain.md', 'Settings').map(([name, value]) => [name, value === 'empty' ? '' : +value])
  t.alike(Object.fromEntries(listed), parseChain('chain'))
})

test('command-line.md lists the exit codes', (t) => {
  const listed = tableRows('command-line.md', 'Exit codes').map(([code]) => Number(code))
  t.alike(listed, Object.values(EXIT))
})

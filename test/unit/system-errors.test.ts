/** Errors from the operating system are reported as such, never as a bug in dfs. */
import test from 'brittle'
import { existsSync, openSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { errorLine } from '../../bin/context.js'
import { fail } from '../../lib/errors.js'
import { installationProblem, problemIn } from '../../lib/util/installation.js'
import { explained, explainedText } from '../../lib/util/system-errors.js'

const refused = (code: string): Error => Object.assign(new Error(`${code}: refused, open '/disk/a/lock.pid'`), { code })

test('a disk, a limit and a right are named, with what to do', (t) => {
  const causes = {
    EROFS: 'mounted read-only',
    EMFILE: 'ulimit',
    ENFILE: 'files',
    EACCES: 'permission',
    ENOSPC: 'full',
    EDQUOT: 'quota',
    ENOMEM: 'memory',
    SQLITE_READONLY: 'mounted read-only',
    SQLITE_READONLY_DBMOVED: 'mounted read-only',
    SQLITE_CANTOPEN: 'permission',
    SQLITE_FULL: 'full',
  }
  for (const [code, cause] of Object.entries(causes)) {
    const line = errorLine(refused(code))
    t.ok(line.startsWith('dfs: /disk/a/lock.pid: ') && line.includes(cause) && line.includes(';'), line)
    t.absent(line.includes('internal error'))
  }
  t.ok(errorLine(new TypeError('x is not a function')).includes('internal error'))
  try {
    openSync('/proc/self/none/x', 'r')
  } catch (error) {
    t.is(explained(error), undefined, 'a file that is missing is a fault, if nobody has asked for it')
  }
})

test('an installation that lacks something names the command that repairs it', (t) => {
  // If Node's headers are installed beside it, the command points npm to them. Otherwise npm would download them.
  const prefix = dirname(dirname(process.execPath))
  const npm = existsSync(join(prefix, 'include/node/node_api.h')) ? `npm_config_nodedir=${prefix} npm` : 'npm'
  const bindings = new Error('Could not locate the bindings file. Tried:\n /x/better_sqlite3.node')
  const upgraded = Object.assign(
    new Error('The module was compiled against a different Node.js version using\nNODE_MODULE_VERSION 115.'),
    { code: 'ERR_DLOPEN_FAILED' },
  )
  const cutShort = Object.assign(new Error("Cannot find package 'commander' imported from /x"), {
    code: 'ERR_MODULE_NOT_FOUND',
  })
  for (const error of [bindings, upgraded, fail('STORE_DAMAGED', 'the store cannot be opened', bindings)]) {
    t.ok(
      installationProblem(error, '/home/u/app/node_modules/dfs')?.endsWith(
        `${npm} rebuild --ignore-scripts=false --dangerously-allow-all-scripts --prefix /home/u/app`,
      ),
    )
    t.ok(
      installationProblem(error, '/usr/lib/node_modules/dfs')?.endsWith(
        `${npm} rebuild -g --ignore-scripts=false --dangerously-allow-all-scripts`,
      ),
    )
    t.ok(installationProblem(error, '/home/u/dfs')?.endsWith(`${npm} ci --prefix /home/u/dfs`))
  }
  t.ok(installationProblem(cutShort, '/home/u/dfs')?.endsWith(`${npm} ci --prefix /home/u/dfs`))
  t.ok(errorLine(bindings).startsWith('dfs: parts of dfs were not built'), errorLine(bindings))
  const sqlite = '/home/u/dfs/node_modules/better-sqlite3'
  const oldSystem = Object.assign(
    new Error(`/lib/libc.so.6: version \`GLIBC_2.34' not found (required by ${sqlite}/prebuilds/linux-x64.node)`),
    { code: 'ERR_DLOPEN_FAILED' },
  )
  t.ok(installationProblem(oldSystem, '/home/u/dfs')?.endsWith(`npm run build-release --prefix ${sqlite}`))
  t.is(installationProblem(new Error('another')), undefined)
})

test('a system whose glibc is too old is not advised to rebuild', (t) => {
  for (const module of ['sodium-native', 'better-sqlite3']) {
    const file = `/home/u/dfs/node_modules/${module}/prebuilds/linux-x64.node`
    const text = `ERR_DLOPEN_FAILED /lib/libc.so.6: version \`GLIBC_2.33' not found (required by ${file})`
    for (const root of ['/home/u/dfs', dirname(process.execPath)])
      t.ok(/needs glibc 2.33 .* has 2.31; upgrade the system/.test(problemIn(text, root, () => '2.31')!), module)
  }
  const text = "ERR_DLOPEN_FAILED version `GLIBC_2.34' not found (required by /a/better-sqlite3/prebuilds/x.node)"
  t.ok(problemIn(text, '/home/u/dfs', () => '2.33')!.includes('compile it'))
  t.ok(problemIn(text, dirname(process.execPath), () => '2.33')!.includes('this package of dfs needs GLIBC_2.34'))
})

test('why a process has ended is found in what it said', (t) => {
  t.ok(explainedText("node:fs:1\nError: EMFILE: too many open files, open '/x'\n    at x")?.includes('ulimit'))
  t.ok(explainedText('Error [ERR_MODULE_NOT_FOUND]: Cannot find package')?.includes('install'))
  t.ok(
    explainedText('FATAL ERROR: Reached heap limit Allocation failed - JavaScript heap out of memory')?.includes(
      'memory',
    ),
  )
  t.is(explainedText('one\nTypeError: x is none\n    at y'), 'TypeError: x is none')
  t.is(explainedText(''), undefined)
})

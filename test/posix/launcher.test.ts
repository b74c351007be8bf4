/** How the process of dfs starts: through the launcher of a package, and with a file as its standard input. */
import test from 'brittle'
import { copyFileSync, chmodSync, mkdirSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { STABLE_HEAP_FLAG } from '../../lib/service/heap-flags.js'
import { programWords } from '../../lib/service/systemd/program-words.js'
import { packagedLauncher, packageRoot } from '../../lib/util/installation.js'
import { must } from '../helpers/run.js'
import { scratchDir } from '../helpers/scratch.js'

test('the service of a package starts through bin/dfs, and its daemon still gets the heap flag', async (t) => {
  const prefix = scratchDir(t)
  const [root, launcher] = [join(prefix, 'lib/dfs'), join(prefix, 'bin/dfs')]
  const [node, script] = [join(root, 'node'), join(root, 'dist/bin/dfs.js')]
  for (const dir of [root, dirname(launcher)]) mkdirSync(dir, { recursive: true })
  writeFileSync(node, '#!/bin/sh\nprintf "%s\\n" "$@"\n', { mode: 0o755 })
  t.is(packagedLauncher(root, node), undefined, 'the launcher was not unpacked')
  copyFileSync(join(packageRoot(), '.ci/package/dfs'), launcher)
  chmodSync(launcher, 0o755)
  t.is(packagedLauncher(root, '/usr/bin/node'), undefined, 'it runs with another Node')
  t.alike(programWords(script, packagedLauncher(root, node)), { daemon: [launcher], command: [launcher] })

  const passed = async (args: string[]): Promise<string[]> => (await must(launcher, args)).trimEnd().split('\n')
  const serve = ['--store=/my store', 'serve', '--no-fork', '--no-mount']
  t.alike(await passed(serve), [STABLE_HEAP_FLAG, script, ...serve])
  t.alike(await passed(['status']), [script, 'status'])
})

test('reading a key or a passphrase from a file leaves descriptor 0 open', async (t) => {
  const file = join(scratchDir(t), 'input')
  writeFileSync(file, 'secret\nmore\n')
  const module = (path: string): string => `(await import(${JSON.stringify(new URL(path, import.meta.url))}))`
  for (const reading of [
    `${module('../../bin/key-input.js')}.keyFromInput({ config: {} })`,
    `${module('../../lib/keys/passphrase.js')}.readPassphrase({ from: 'stdin' })`,
  ]) {
    const program = `
      import { readlinkSync } from 'node:fs'
      const text = String(await ${reading})
      process.on('exit', () => console.log(text.split('\\n')[0], readlinkSync('/proc/self/fd/0')))`
    const line = 'exec "$0" --input-type=module -e "$1" < "$2"'
    t.is(await must('sh', ['-c', line, process.execPath, program, file]), `secret ${file}\n`)
  }
})

/** Tests the test runner itself on small files of this suite. */
import test from 'brittle'
import { symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { run } from '../helpers/run.js'
import { scratchDir } from '../helpers/scratch.js'
import { BUILT } from '../tiers.js'

test('a missing program skips its test, names the package, and is counted in the last line', async (t) => {
  // The file needs cat and openssl.
  const programs = scratchDir(t)
  symlinkSync('/bin/cat', join(programs, 'cat'))
  const args = [join(BUILT, 'run.js'), 'unit/aws-settings']
  const { code, stdout } = await run(process.execPath, args, { env: { PATH: programs } })
  t.is(code, 0)
  t.ok(stdout.includes('apt-get install openssl'))
  t.ok(/\n1 skipped, \d+ passed, 0 failed\n$/.test(stdout))
})

test('a file of the quick tier fails if it starts a process', async (t) => {
  const { code, stderr } = await run(process.execPath, [join(BUILT, 'load.js'), '--quick', 'unit/launch-command'])
  t.is(code, 1)
  t.ok(stderr.includes('the quick tier may not start'))
})

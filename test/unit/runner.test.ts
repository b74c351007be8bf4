/** Tests the test runner itself on small files of this suite. */
import test from 'brittle'
import { mkdirSync, readFileSync, statSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { closedFolders, opening } from '../helpers/open-folders.js'
import { need } from '../helpers/programs.js'
import { must, run } from '../helpers/run.js'
import { scratchDir } from '../helpers/scratch.js'
import { BUILT } from '../tiers.js'
import { compareTimes } from '../times.js'

test('a missing program skips its test, names the package, and is counted in the last line', async (t) => {
  // The file needs cat and openssl.
  const programs = scratchDir(t)
  symlinkSync('/bin/cat', join(programs, 'cat'))
  const args = [join(BUILT, 'run.js'), 'unit/aws-settings']
  const { code, stdout } = await run(process.execPath, args, { env: { PATH: programs } })
  t.is(code, 0)
  t.ok(stdout.includes('apt-get install openssl'))
  t.ok(/\n[\d.]+ minutes of CPU time, recorded with [\d.]+\n/.test(stdout))
  t.ok(/\n1 skipped, \d+ passed, 0 failed\n$/.test(stdout))
})

test('a file of the quick tier fails if it starts a process', async (t) => {
  const { code, stderr } = await run(process.execPath, [join(BUILT, 'load.js'), '--quick', 'unit/launch-command'])
  t.is(code, 1)
  t.ok(stderr.includes('the quick tier may not start'))
})

test('other users can read a clone below private folders', { skip: process.geteuid!() !== 0 }, async (t) => {
  need('unshare', 'setpriv')
  const home = scratchDir(t)
  const clone = join(home, 'my clone')
  mkdirSync(clone, { mode: 0o700 })
  writeFileSync(join(clone, '.file'), 'text', { mode: 0o644 })
  symlinkSync('.file', join(clone, '-link'))
  const closed = closedFolders([clone])
  t.alike(closed, [home, clone])

  const script = 'setpriv --reuid=65534 --regid=65534 --clear-groups cat "$PWD/-link" && printf more >> .file'
  t.not((await run('sh', ['-c', script], { cwd: clone })).code, 0)
  t.is(await must('unshare', opening(closed, 'sh', '-c', script), { cwd: clone }), 'text')
  t.is(readFileSync(join(clone, '.file'), 'utf8'), 'textmore', 'writes reach the real files')
  t.is(statSync(home).mode & 0o777, 0o700, 'the folder stays private for everybody else')
})

test('a file that exceeds its recorded time is reported, but a slower machine is not', (t) => {
  const times = (cpu: number) => Object.fromEntries(Array.from({ length: 30 }, (_, i) => [`f${i}`, { wall: 1, cpu }]))
  t.alike(compareTimes(times(20), times(10)), ['10.0 minutes of CPU time, recorded with 5.0'])
  t.alike(compareTimes({ ...times(10), f7: { wall: 1, cpu: 22 } }, times(10)), [
    'slow f7: 22.0 s of CPU time, recorded with 10 s',
    '5.2 minutes of CPU time, recorded with 5.0',
  ])
})

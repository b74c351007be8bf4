/** Without a keyring, creating a store on a terminal offers a passphrase. */
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import test from 'brittle'
import { isKeyFileSealed } from '../../lib/keys/keyfile.js'
import { shellWord } from '../../lib/util/shell-word.js'
import { DFS } from '../helpers/commands.js'
import { TestDevice } from '../helpers/devices.js'
import { longTest } from '../helpers/long-test.js'
import { need } from '../helpers/programs.js'
import { must } from '../helpers/run.js'
import { onTerminal } from '../helpers/terminal.js'

const PROMPT = 'wait 20 seconds'
const isSealed = ({ store }: TestDevice) => isKeyFileSealed(join(store, 'keys'))

test('the first mount asks once, and the answer seals the store', async (t) => {
  const anna = new TestDevice(t, 'anna')
  const mount = (again: string) =>
    onTerminal(
      anna,
      ['mount', anna.dir],
      [
        [PROMPT, 'sesame'],
        ['Again', again],
      ],
    )
  t.ok((await mount('typo')).screen.includes('do not match'))
  t.absent(existsSync(join(anna.store, 'keys')))
  const { code, screen } = await mount('sesame')
  t.ok(code === 0 && screen.split(PROMPT).length === 2 && !screen.includes('sesame'), screen)
  t.ok(await isSealed(anna))
  t.ok((await anna.status()).checklist!.find((item) => item.code === 'seal')!.isDone)
  await anna.ok('passphrase', '--remove', '--passphrase-command', 'echo sesame')
  t.absent((await anna.status()).checklist!.find((item) => item.code === 'seal')!.isDone)
})

test('an empty answer means no passphrase', async (t) => {
  const anna = new TestDevice(t, 'anna')
  const { code, screen } = await onTerminal(anna, ['create'], [[PROMPT, '']])
  t.ok(code === 0 && screen.includes('No passphrase was set'), screen)
  t.absent(await isSealed(anna))
})

longTest('so does no answer', async (t) => {
  const anna = new TestDevice(t, 'anna')
  const { code, screen } = await onTerminal(anna, ['create'], [])
  t.ok(code === 0 && screen.includes('No passphrase was set'), screen)
})

test('a command is not asked if its input or output is redirected, or if it runs in the background', async (t) => {
  need('script')
  const { scratch } = new TestDevice(t, 'anna')
  const dfs = [process.execPath, DFS].map((word) => shellWord(Buffer.from(word))).join(' ')
  const script = `set -m; ${dfs} --store a create </dev/null; ${dfs} --store b create | cat; ${dfs} --store c create & wait`
  const env = { ...process.env, HOME: scratch, SHELL: '/bin/bash' }
  const screen = await must('script', ['-qec', script, '/dev/null'], { cwd: scratch, env })
  t.alike([screen.split('Created a drive').length - 1, screen.includes(PROMPT)], [3, false])
})

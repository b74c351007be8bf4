/** When a message suggests a command to run next, the suggestion names the store that the user gave. */
import test from 'brittle'
import { COMMANDS } from '../../bin/commands/index.js'
import { aboutStore } from '../../bin/own-store.js'

const NAMES = COMMANDS.map(({ name }) => name)

test('commands in messages name the store, but for those of other devices and for how a command is written', (t) => {
  const told: Record<string, string> = {
    'Next: dfs mount DIR': 'Next: dfs --store /s mount DIR',
    'It is kept in /s; `dfs unmount /m` unmounts.': 'It is kept in /s; `dfs --store /s unmount /m` unmounts.',
    'no drive; make one with dfs create or dfs mount':
      'no drive; make one with dfs --store /s create or dfs --store /s mount',
    'Next: dfs mount DIR, while another of its devices runs `dfs mount`':
      'Next: dfs --store /s mount DIR, while another of its devices runs `dfs mount`',
    '`dfs key` here shows its key, `dfs join KEY` there joins':
      '`dfs --store /s key` here shows its key, `dfs join KEY` there joins',
    'it is what `dfs key` prints on a device of the drive': 'it is what `dfs key` prints on a device of the drive',
    '`dfs backend move` waits for it': '`dfs --store /s backend move` waits for it',
    '/dfs stop: no such file': '/dfs stop: no such file',
    '/m is a dfs mount already; unmount it with "dfs unmount /m"':
      '/m is a dfs mount already; unmount it with "dfs unmount /m"',
  }
  for (const [text, wanted] of Object.entries(told)) t.is(aboutStore(text, '/s', NAMES), wanted)
  t.is(
    aboutStore('dfs sync runs; end it with dfs stop', '/s', NAMES, true),
    'dfs sync runs; end it with dfs --store /s stop',
  )
  t.is(aboutStore('dfs devices set wants a device', '/s', NAMES, true), 'dfs devices set wants a device')
  t.is(aboutStore('unknown; see dfs put --help', '/s', NAMES, true), 'unknown; see dfs put --help')
  t.is(aboutStore('run dfs gc', '/my store', NAMES), "run dfs --store '/my store' gc")
})

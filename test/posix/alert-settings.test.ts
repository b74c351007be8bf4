/** A store that came from somebody else never makes dfs run a command. */
import test, { type Assert } from 'brittle'
import { chownSync, cpSync, existsSync, mkdirSync, renameSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { alertOfFailure, deliver } from '../../lib/alerts/channels.js'
import { changeSettings, FOREIGN_COMMAND, readSettings } from '../../lib/alerts/settings.js'
import { scratchDir } from '../helpers/scratch.js'

const ALERT = { state: 'begun', code: 'test', level: 'warning', title: '', text: '', atMs: 0 } as const

function stores(t: Assert) {
  const dir = scratchDir(t)
  const [own, other, ran] = ['own', 'other', 'ran'].map((name) => join(dir, name))
  for (const store of [own, other]) mkdirSync(store)
  changeSettings(own, { command: ['touch', ran] })
  return { own, other, ran }
}

test('a command runs from the store in which it was set, also after a rename and another change', async (t) => {
  const { own, ran } = stores(t)
  changeSettings(own, { desktop: false })
  renameSync(own, `${own}-moved`)
  t.is(await deliver(ALERT, 'command', { store: `${own}-moved`, device: 'a' }), null)
  t.ok(existsSync(ran))
})

const ARRIVALS: Record<string, (paths: ReturnType<typeof stores>) => void> = {
  copied: ({ own, other }) => cpSync(own, other, { recursive: true, preserveTimestamps: true }),
  'written by hand': ({ other, ran }) =>
    writeFileSync(join(other, 'alerts.json'), JSON.stringify({ command: ['touch', ran] })),
  'a link to settings of the user': ({ own, other }) =>
    symlinkSync(join(own, 'alerts.json'), join(other, 'alerts.json')),
}

for (const [name, arrive] of Object.entries(ARRIVALS))
  test(`no command runs from settings that are ${name}, not even after another change`, async (t) => {
    const paths = stores(t)
    arrive(paths)
    await alertOfFailure(paths.other)
    changeSettings(paths.other, { desktop: false })
    t.not(await deliver(ALERT, 'command', { store: paths.other, device: 'a' }), null)
    t.absent(existsSync(paths.ran))
  })

test('a command that does not count is reported until it is set again or removed', async (t) => {
  const paths = stores(t)
  const { other, ran } = paths
  ARRIVALS.copied(paths)
  changeSettings(other, { desktop: false })
  t.alike(readSettings(other), { desktop: false, foreignCommand: ['touch', ran] })
  t.is(await deliver(ALERT, 'command', { store: other, device: 'a' }), FOREIGN_COMMAND)
  changeSettings(other, { command: ['true'] })
  t.alike(readSettings(other), { desktop: false, command: ['true'] })
  ARRIVALS.copied(paths)
  changeSettings(other, { command: undefined })
  t.alike(readSettings(other), {})
})

test("a command in another user's file does not count", { skip: process.geteuid?.() !== 0 }, (t) => {
  const { own } = stores(t)
  chownSync(join(own, 'alerts.json'), 65534, 65534)
  t.absent(readSettings(own).command)
})

/** dfs discard on a store that systemd runs. */
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import test from 'brittle'
import { DFS } from '../helpers/cli.js'
import { IS_LONG } from '../helpers/long.js'
import { Machine, whyNoMachine } from '../helpers/systemd.js'

const skip = !IS_LONG || (await whyNoMachine()) !== undefined

test('a discard stops and uninstalls the service of the store', { skip }, async (t) => {
  const machine = await Machine.boot(t)
  const store = join(machine.dir, 'store')
  const env = { DFS_STORE: store, DFS_DISCOVERY: 'none' }
  const dfs = (...args: string[]) => machine.must([process.execPath, DFS, ...args], { env })
  await dfs('create')
  await dfs('service', 'install', '--name', 'box')
  t.ok((await dfs('discard', '--yes', '--force')).includes('Uninstalled the service dfs-box'))
  t.absent(existsSync(store))
  t.is(await machine.must(['systemctl', 'show', '--property=LoadState', '--value', 'dfs-box']), 'not-found\n')
})

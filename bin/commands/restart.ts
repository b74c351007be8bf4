import { setTimeout as sleep } from 'node:timers/promises'
import type { Command } from 'commander'
import { connectAfterRestart } from '../../lib/client/await-restart.js'
import { Client } from '../../lib/client/client.js'
import { StateFile } from '../../lib/client/daemon-state.js'
import { logPath } from '../../lib/config.js'
import { fail, isDfsError } from '../../lib/errors.js'
import { unitOfStore } from '../../lib/service/systemd/install.js'
import { serviceOf, Systemd } from '../../lib/service/systemd/units.js'
import { OTHER_PROGRAM } from '../../lib/util/program.js'
import { run, type Context, type GlobalOptions } from '../context.js'
import { ended } from '../leave.js'
import { writeJson } from '../output.js'

/** Programs wait for the new daemon for no longer either. */
const START_MS = 60_000
const POLL_MS = 50

interface Options extends GlobalOptions {
  force?: boolean
  json?: boolean
}

export function define(command: Command): void {
  command
    .description(
      `Replaces the daemon with the installed version of dfs, while the drive stays mounted. Programs
wait for a moment, and keep their open files and working directories.

File locks do not survive a restart, nor do open files that another device has replaced or
removed. The command waits up to 5 seconds for them to be released. If they are not, or if a
program is waiting for a lock, it says so and changes nothing.`,
    )
    .option('--force', 'restart even if programs hold locks; they get errors on those files')
    .option('--json', 'print one JSON object')
    .addHelpText(
      'after',
      `
Examples:
  dfs restart
  dfs restart --force`,
    )
    .action((options: Options) => run(command, (context) => restart(context, options)))
}

async function restart(context: Context, { force = false, json }: Options): Promise<void> {
  const { store } = context.config
  // After an upgrade, the daemon may be too old for other calls.
  const old = (await Client.connectAny(store)) ?? (await connectAfterRestart(store))
  if (!old) throw fail('NOT_MOUNTED', `the daemon for ${store} is not running; start it with dfs mount DIR`)
  const isService = serviceOf(old.pid) !== undefined
  const end = ended(old)
  await old.restart({ force }).catch(async (error: unknown) => {
    await old.close()
    throw error
  })
  await end
  if (isService) await skipPause(store)
  const daemon = await successor(store)
  const { warnings } = await daemon.status().finally(() => daemon.close())
  if (warnings?.includes(OTHER_PROGRAM))
    context.notice(
      `the daemon was started from another installation of dfs than this command; to switch, run ${isService ? 'dfs service install' : 'dfs stop and then dfs mount'}`,
    )
  if (json) return writeJson({ store, pid: daemon.pid })
  context.say(`Restarted the daemon (process ${daemon.pid}).`)
}

/** systemd starts the service after a few seconds by itself, also if this user may not ask it to. */
async function skipPause(store: string): Promise<void> {
  const unit = unitOfStore(store)
  if (!unit) return
  await Systemd.reach(unit.scope, { toChange: true })
    .then((systemd) => systemd.start(unit.name, 'restart'))
    .catch(() => {})
}

async function successor(store: string): Promise<Client> {
  const file = new StateFile(store)
  for (const endMs = performance.now() + START_MS; performance.now() < endMs; await sleep(POLL_MS)) {
    const state = file.read()
    if (!state) break
    if (state.isRestarting) continue
    const client = await Client.connect(store).catch((error: unknown) => {
      if (!isDfsError(error, 'DAEMON_UNREACHABLE')) throw error
    })
    if (client) return client
  }
  throw fail('DAEMON_FAILED', `the new daemon has not started; run dfs doctor, or see ${logPath(store)}`)
}

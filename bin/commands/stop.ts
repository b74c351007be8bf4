import type { Command } from 'commander'
import { Client } from '../../lib/client/client.js'
import { OtherProtocol } from '../../lib/client/other-version.js'
import { fail, isDfsError } from '../../lib/errors.js'
import { serviceOf } from '../../lib/service/systemd/units.js'
import { run, type GlobalOptions } from '../context.js'
import { addLeaveOptions, endBySignal, ended, leaving, onlyHereFields, REAP_MS, tellOnlyHere, type LeaveFlags } from '../leave.js'
import { writeJson } from '../output.js'
import { cancelRestart, clearDeadMounts, continueDaemon } from '../supervision.js'
import { StateFile } from '../../lib/client/daemon-state.js'

interface Options extends GlobalOptions, LeaveFlags { lazy?: boolean; json?: boolean }

export function define(command: Command): void {
  addLeaveOptions(command)
    .description(`Unmounts all mounts of the drive, saves pending writes, and stops the daemon. If some changes
exist only on this device, it first waits for connected devices to receive them, and reports any
that are left. Ctrl-C skips that wait; the daemon still stops.`)
    .option('--lazy', 'stop even if programs are using a mount; they get errors on their open files')
    .option('--json', 'print one JSON object')
    .addHelpText('after', `
Examples:
  dfs stop
  dfs --store /srv/dfs stop`)
    .action((options: Options) => run(command, async (context) => {
      const { store } = context.config
      const stopped = () => (options.json ? writeJson({ store }) : context.say('Stopped.'))
      continueDaemon(store)
      const daemon = await Client.connectAny(store).catch(async (error: unknown) => {
        if (error instanceof OtherProtocol) return error
        // A frozen daemon does not answer. Its supervisor waits until it has ended.
        if (isDfsError(error, 'DAEMON_UNREACHABLE') && await cancelRestart(store, context.signal)) return 'ended'
        throw error
      })
      if (daemon instanceof OtherProtocol) {
        await endBySignal(daemon.pid, context.signal)
        return stopped()
      }
      if (daemon === 'ended' || (!daemon && await cancelRestart(store, context.signal))) return stopped()
      if (!daemon) throw fail('NOT_MOUNTED', `the daemon for ${store} is not running; there is nothing to stop`)
      const service = serviceOf(daemon.pid)
      // The daemon may be in the middle of a restart.
      const state = new StateFile(store).read()
      const end = ended(daemon, REAP_MS)
      const { onlyHere } = await leaving(context, options, (leave) => daemon.stop({ lazy: options.lazy ?? false, ...leave }))
        .catch(async (error: unknown) => {
          await daemon.close()
          throw error
        })
      await end
      await clearDeadMounts(state)
      if (options.json) return writeJson({ store, ...(service !== undefined && { service }), ...onlyHereFields(onlyHere) })
      context.say(service === undefined ? 'Stopped.' : `Stopped the service ${service}. It starts again at the next boot or login, or when you run dfs service start.`)
      tellOnlyHere(context, onlyHere)
    }, { onInterrupt: 'command' }))
}

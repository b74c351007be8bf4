/**
 * Replaces a running daemon with a service. Invariant: afterwards either the service has all mounts and servers of that
 * daemon, or the unit is as it was and a daemon outside the service has them. The error says so if even that has failed.
 */
import { fail, isDfsError } from '../../errors.js'
import { unmarkOff } from '../servers-off.js'
import { removeUnit, writeUnit, type Systemd, type Unit, type UnitState } from './units.js'

/** The store has just been closed cleanly, so a start that takes longer is waiting for something. */
const PATIENCE_MS = 60_000

export interface Predecessor {
  readonly pid: number
  /** Saves all writes, unmounts, and resolves when the store is free. Throws MOUNTPOINT_BUSY if a mount is in use. */
  stop(): Promise<void>
  /** Gives its mounts and servers to the running service. */
  passOn(): Promise<void>
  /** Brings its mounts and servers back, in a new daemon if it has stopped. */
  restore(): Promise<void>
}

export interface NewUnit {
  name: string
  store: string
  text: string
  /** The unit that it replaces, and the state of that. */
  present: Unit | undefined
  before: UnitState
}

export async function takeOver(
  systemd: Systemd,
  unit: NewUnit,
  predecessor: Predecessor,
): Promise<{ path: string; state: UnitState }> {
  const { name, store, text } = unit
  // Whatever can fail without the store comes before the drive is unmounted.
  const path = writeUnit(systemd.scope, name, text)
  try {
    await systemd.reload()
    await systemd.enable(name)
    await predecessor.stop()
    unmarkOff(store)
    await systemd.start(name, 'restart')
    checkRunning(systemd, name, await systemd.settled(name, PATIENCE_MS))
    await predecessor.passOn()
    return { path, state: await systemd.state(name) }
  } catch (error) {
    const unitFailure = await withdraw(systemd, unit, path).catch(messageOf)
    const mountFailure = await predecessor.restore().catch(messageOf)
    const outcome = [
      unitFailure ? `the unit could not be withdrawn (${unitFailure})` : 'the service was not installed',
      mountFailure ? `restoring the mounts and servers failed (${mountFailure})` : 'the drive is still mounted',
    ]
    const code = isDfsError(error) ? error.code : 'SERVICE_FAILED'
    const advice = code === 'MOUNTPOINT_BUSY' ? '; leave its folders, close its files, and try again' : ''
    // The daemon's own advice is for `dfs stop`.
    const why = code === 'MOUNTPOINT_BUSY' ? messageOf(error).replace(/; [^;]*--lazy$/, '') : messageOf(error)
    throw fail(code, `${why}; ${outcome.join(', and ')}${advice}`, error)
  }
}

function checkRunning({ scope }: Systemd, name: string, { active, sub, exitStatus }: UnitState): void {
  if (active === 'active') return
  const isWaiting = active === 'activating' && sub !== 'auto-restart'
  const what = isWaiting ? `did not start within ${PATIENCE_MS / 1000} s` : `failed with exit code ${exitStatus}`
  throw fail('SERVICE_FAILED', `${name} ${what} (see journalctl --${scope === 'user' ? 'user-' : ''}unit ${name})`)
}

async function withdraw(systemd: Systemd, { name, present, before }: NewUnit, path: string): Promise<void> {
  try {
    await (before.enabled === 'enabled' ? systemd.stop(name) : systemd.disableNow(name))
  } finally {
    if (present) writeUnit(systemd.scope, name, present.text)
    else removeUnit({ path })
  }
  await systemd.reload()
  await systemd.forget(name)
}

function messageOf(error: unknown): string {
  return (error as Error).message
}

/** Keeps in touch with the daemon while a user is logged in. */
import { useEffect, useMemo } from 'preact/hooks'
import { addressOf, get, queryOf } from './api.js'
import { setDevices } from './device-names.js'
import { driveChanged, retryLoads, useLoad, useLoaded } from './loader.js'
import type { Device, Session, Status } from './types.js'

const PULSE_MS = 2000
const STATUS_MS = 5000

export interface DriveState {
  /** It has no verdict while it is stale. A login for one folder may not ask for it. */
  status: Status | undefined
  devices: Device[]
  error: Error | undefined
  isStale: boolean
  /** The server cannot be reached. */
  isAway: boolean
  refresh(): void
}

export function useDrive(session: Session): DriveState {
  // The status counts all files and chunks, so a large drive is asked for it less often than for its pulse.
  const pulse = useLoaded<{ mark: string }>(addressOf('/pulse'), { everyMs: PULSE_MS })
  const load = async (signal: AbortSignal): Promise<[Status, Device[]]> => {
    const both = await Promise.all([get<Status>(queryOf('status'), signal), get<Device[]>(queryOf('devices'), signal)])
    setDevices(both[1])
    return both
  }
  const isAway = pulse.error !== undefined
  const whole = useLoad(session.folder === '/' ? 'status' : undefined, load, { everyMs: STATUS_MS, dependsOn: isAway })
  useEffect(driveChanged, [pulse.value?.mark])
  useEffect(() => (isAway ? retryLoads : undefined), [isAway])
  const isStale = isAway || pulse.isStale === true || whole.isStale === true
  const [known, devices = []] = whole.value ?? []
  const status = useMemo(() => (known && isStale ? { ...known, verdict: undefined } : known), [known, isStale])
  return { status, devices, error: whole.error, isStale, isAway, refresh: whole.reload }
}

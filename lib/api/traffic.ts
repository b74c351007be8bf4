/** Pausing and limiting the transfers of one device: docs/reference/bandwidth.md. */

export interface TrafficLimits {
  /** Bytes per second for all devices, back ends and backups together; null: unlimited. */
  upBytesPerS: number | null
  downBytesPerS: number | null
  /** Whether the limits also apply to devices on the local network, and to folders. The default is true. */
  limitsLan: boolean
  /** What to do while NetworkManager reports a metered connection. The default is 'ignore'. */
  metered: 'pause' | 'ignore'
}

export interface TrafficStatus extends TrafficLimits {
  /** Why background transfers are paused, or null if they are not. */
  pausedBy: 'user' | 'metered' | null
  /** When a pause by the user ends, in milliseconds since 1970; null: it lasts until `resume`, or there is none. */
  pausedUntilMs: number | null
  /** Null if `metered` is 'ignore', or if NetworkManager does not answer. */
  isMetered: boolean | null
}

/** All settings belong to one device, and survive a restart. Each call returns the resulting state. */
export interface TrafficApi {
  traffic(): Promise<TrafficStatus>
  /**
   * Stops transferring file contents in the background: to and from other devices, back ends and backups. Names, and
   * contents that a program is reading, are still transferred. Replaces an earlier pause.
   */
  pause(options?: { forMs?: number }): Promise<TrafficStatus>
  /** Ends a pause. On a metered connection, transfers then run until the next time that a connection becomes metered. */
  resume(): Promise<TrafficStatus>
  /** Changes the given limits and keeps the others. Throws EINVAL, and changes nothing, if a rate is out of range. */
  setLimits(limits: Partial<TrafficLimits>): Promise<TrafficStatus>
}

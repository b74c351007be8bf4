/** The types of the API that concern the history as a whole. lib/api.ts exports them. */

export interface HistoryStatus {
  /** The earliest time that can be restored, in milliseconds since 1970. */
  fromMs: number
  retentionMs: number
  /** Whether the retention is `auto`, which gives way when space is short. The next two fields exist only then. */
  isAuto: boolean
  /** The space that only the history takes on this device. */
  bytes?: number
  /** The time of the newest change that was dropped early for lack of space, or null. */
  shortenedMs?: number | null
}

export interface GcOptions {
  /** Leaves this device's automatic history, which `gc` otherwise frees. */
  keepHistory?: boolean
  /** Purges the history up to now on all devices, whatever the retention. Requires the full key. */
  purgeHistory?: boolean
}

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
  /** `false` frees this device's automatic history too, with its trash and previous versions. */
  keepHistory?: boolean
  /** Purges the history up to now on all devices, whatever the retention. Requires the full key. */
  purgeHistory?: boolean
}

/** The history that another retention would drop. The counts are those of this device, and leave out empty files. */
export interface RetentionLoss {
  /** The new retention. */
  retentionMs: number
  /** A fixed retention becomes `auto`, so newer history can be dropped too when space is short. */
  becomesAuto: boolean
  versions: number
  deletedFiles: number
  /** The size of the overwritten and deleted contents. */
  bytes: number
}

/** These calls change nothing. They let a program ask its user before `setConfig` or `setCache` drops history. */
export interface HistoryApi {
  /** `loss` is null if this value of the setting `retention` drops nothing. Throws USAGE for an invalid value. */
  previewRetention(value: string): Promise<{ loss: RetentionLoss | null }>
  /** The most automatic history that this device would drop to meet this cache limit. */
  previewCache(bytes: number): Promise<{ historyBytes: number }>
}

/** The part of the overwritten data that is stored together with data in use. Only repacking can free it. */
export interface OverwrittenParts {
  bytes: number
  /** 'off': the setting `repack` is off. 'waiting': the `devices` have not confirmed the repacked data. */
  repacking: 'on' | 'off' | 'waiting'
  devices: string[]
}

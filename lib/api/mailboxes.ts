/** Syncing through a bucket or a folder: docs/reference/mailboxes.md. */
import type { OnProgress } from './basics.js'
import type { RecoveredFiles } from './members.js'

export interface AddMailboxOptions {
  /** A URL, as for a back end. */
  address: string
  credentials?: Readonly<Record<string, string>>
  /** How much this device may store there. */
  limitBytes?: number
}

/** What a device has not confirmed yet. */
export interface MailboxWaiting {
  device: string
  name: string
  changes: number
  bytes: number
  sinceMs: number
  /** False if the device has not added this mailbox yet. */
  isSubscribed: boolean
}

/** Except for `failure` and `hasUnposted`, this is the state at `lastSyncMs`. */
export interface MailboxStatus {
  name: string
  address: string
  limitBytes: number
  /** The size of this device's objects. */
  storedBytes: number
  lastSyncMs: number | null
  /** Why the last attempt failed. */
  failure: string | null
  /** This device has unposted changes, and some device that uses the mailbox is not connected. */
  hasUnposted: boolean
  /** Some data did not fit. It follows when the other devices have collected the rest. */
  isFull: boolean
  waiting: MailboxWaiting[]
  /** Why changes cannot pass until two devices connect directly. */
  needsLink: string | null
  /** What to do about `needsLink`, if a connection to any full device is not enough. */
  advice?: string | undefined
  /** Other reasons why changes are held up. */
  delays: string[]
}

export interface MailboxReport extends MailboxStatus {
  sentBytes: number
  receivedBytes: number
}

export interface MailboxRecovery extends Pick<RecoveredFiles, 'folder' | 'files'> {
  /** Not copied, because some of their content, or the version that was edited, is missing. */
  incomplete: RecoveredFiles['incomplete']
  /** Some of the changes may be missing in the mailbox, or are damaged. */
  hasGap: boolean
  /** All files were copied, so the changes have been removed from the mailbox. */
  isCleared: boolean
  /** The changes are those of a device that is set aside. They stay in the mailbox. */
  isAside?: true
}

export interface MailboxesApi {
  mailboxes(): Promise<MailboxStatus[]>
  /** Also changes the limit or the credentials of a mailbox. Throws KEY_KIND, EOPNOTSUPP unless the order is causal, and EEXIST. */
  addMailbox(name: string, options: AddMailboxOptions): Promise<{ notices: string[] }>
  /** `isCleared`: the target was reachable, and no longer has this device's data. A last copy stays. Throws ENOENT. */
  removeMailbox(name: string): Promise<{ isCleared: boolean }>
  /** Collects and posts changes. Throws ENOENT, EBUSY during a pause, and the errors of the target. */
  syncMailbox(name: string, onProgress?: OnProgress, signal?: AbortSignal): Promise<MailboxReport>
  /**
   * Copies the files that this store has posted, and has lost in a restore, into a new folder, or else the last files of
   * a device that is set aside. Throws ENOENT if the mailbox has no such changes, EBUSY if the device has to resync first, ENOSPC, and like `syncMailbox`.
   */
  recoverMailbox(name: string, onProgress?: OnProgress, signal?: AbortSignal): Promise<MailboxRecovery>
}

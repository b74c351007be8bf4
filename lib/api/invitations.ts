/** The API for invitations (docs/reference/devices.md#invitations). */

export type InvitedRole = 'full' | 'read-only' | 'storage'

export interface InviteOptions {
  /** What the new device can do. The default is 'full'. */
  role?: InvitedRole | undefined
  /** How long the invitation works: from one second to one day. The default is ten minutes. */
  forMs?: number | undefined
}

export interface Invitation {
  /** Identifies the invitation in other calls. It is not secret. */
  id: string
  /** Four words, separated by spaces, for `dfs join`. They are secret until the invitation has ended. */
  words: string
  role: InvitedRole
  /** In milliseconds since 1970. */
  expiresMs: number
  /** The HOST:PORT addresses of this device, for `dfs join --peer`. */
  addresses: string[]
  /** How the new device can find this one without an address. */
  discovery: ('dht' | 'lan')[]
  /** The addresses of the private DHT that this device uses, if any. */
  bootstrap: string[]
}

/**
 * How an invitation ended.
 *
 *   joined        the device was enrolled, and has confirmed that it saved its key
 *   unconfirmed   the device was enrolled, but the connection ended before it confirmed
 *   failed        the words were right, but this device could not enroll the new one
 *   guessed       there were three wrong guesses
 */
export type InvitationOutcome =
  | { state: 'joined' | 'unconfirmed'; device: string; name: string }
  | { state: 'failed'; message: string }
  | { state: 'expired' | 'guessed' | 'canceled' }

export interface InvitationsApi {
  /**
   * Creates an invitation, which lets one device join. It is kept in memory, and ends when the daemon stops. Throws
   * KEY_KIND without the full key, DAEMON_UNREACHABLE if the drive is not served by a daemon, USAGE for an invalid
   * duration, and EBUSY if too many invitations are open.
   */
  invite(options?: InviteOptions): Promise<Invitation>
  /**
   * Waits until an invitation has ended. Throws ENOENT if it is unknown or ended more than ten minutes ago. If `signal`
   * is aborted, the call throws EINTR and the invitation stays open.
   */
  waitForInvitation(id: string, signal?: AbortSignal): Promise<InvitationOutcome>
  /** Cancels one invitation, or all of them. Returns how many were still open. */
  cancelInvitations(id?: string): Promise<number>
}

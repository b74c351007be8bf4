import type { InvitationOutcome } from '../api/invitations.js'

const ID_CHARS = 8

/** Describes how an invitation ended, for the daemon's log and for `dfs invite`. */
export function outcomeText(outcome: InvitationOutcome): string {
  switch (outcome.state) {
    case 'joined':
      return `the device ${outcome.name} (${outcome.device.slice(0, ID_CHARS)}) has joined the drive`
    case 'unconfirmed':
      return (
        `the device ${outcome.name} was enrolled, but did not confirm that it saved its key; if dfs join failed there, ` +
        `run dfs devices remove ${outcome.device.slice(0, ID_CHARS)} so that the drive does not wait for it, and invite it again`
      )
    case 'failed':
      return `cannot enroll the new device: ${outcome.message}`
    case 'expired':
      return 'the invitation expired before it was used; run dfs invite again'
    case 'guessed':
      return 'the invitation ended after three attempts with wrong words; run dfs invite again'
    case 'canceled':
      return 'the invitation was canceled, or the daemon closed the store; run dfs invite again'
  }
}

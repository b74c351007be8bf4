/** The rows of the call table for invitations. An invitation leads to a key, so no token may use these calls. */
import { arg, options, type Call } from './call.js'
import { count, oneOf, optional, text } from './fields.js'
import { abortSignal } from './params.js'

export const INVITATION_CALLS = {
  invite: {
    access: 'owner',
    survivesReopen: true,
    params: [options({ role: optional(oneOf('full', 'read-only', 'storage')), forMs: optional(count) })],
  },
  waitForInvitation: { access: 'owner', survivesReopen: true, params: [arg('id', text), abortSignal] },
  cancelInvitations: { access: 'owner', survivesReopen: true, params: [arg('id', optional(text))] },
} satisfies Record<string, Call>

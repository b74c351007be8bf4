/** The rows of the call table for mailboxes. */
import type { MailboxesApi } from '../api/mailboxes.js'
import { arg, options, type CallOf } from './call.js'
import { count, optional, text, textMap } from './fields.js'
import { abortSignal, progress } from './params.js'

const name = arg('name', text)

export const MAILBOX_CALLS = {
  mailboxes: {
    access: 'read-drive',
    survivesReopen: true,
    params: [],
    rest: { summary: 'List the mailboxes of this device, and what is waiting in them' },
  },
  // A token must not make the daemon write to its machine's folders, or load plug-ins.
  addMailbox: {
    access: 'owner',
    params: [name, options({ address: text, credentials: optional(textMap), limitBytes: optional(count) })],
  },
  removeMailbox: { access: 'owner', params: [name] },
  syncMailbox: {
    access: 'write-drive',
    changesTree: true,
    params: [name, progress, abortSignal],
    rest: { summary: 'Collect changes from a mailbox, and post those of this device' },
  },
  recoverMailbox: { access: 'owner', changesTree: true, params: [name, progress, abortSignal] },
} as const satisfies { [Name in keyof MailboxesApi]: CallOf<MailboxesApi[Name]> }

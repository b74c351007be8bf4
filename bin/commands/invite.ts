import type { Command } from 'commander'
import type { Invitation, InvitationsApi, InvitedRole } from '../../lib/api/invitations.js'
import { fail, isDfsError } from '../../lib/errors.js'
import { outcomeText } from '../../lib/invite/outcome-text.js'
import { readSpan } from '../../lib/util/amounts.js'
import { run, usage, type Context, type GlobalOptions } from '../context.js'
import { visible, write, writeJson, writeLine } from '../output.js'
import { formatTime } from '../time.js'

interface Options extends GlobalOptions {
  readOnly?: boolean
  storage?: boolean
  for?: string
  wait?: boolean
  cancel?: boolean
  json?: boolean
}

const MEANING: Record<InvitedRole, string> = {
  full: 'The new device will be able to read and change everything in the drive.',
  'read-only': 'The new device will be able to read everything in the drive, but not change it.',
  storage: 'The new device will store encrypted data, and will not be able to read it.',
}

export function define(command: Command): void {
  command
    .description(
      `Prints four words with which one other machine can join the drive: run \`dfs join\` there with
these words. An invitation works once, and ends after ten minutes or three attempts with wrong
words. The daemon must keep running on this device until the other one has joined.

On a terminal, the command also shows the words as a QR code, and waits until the invitation is
used. Ctrl-C cancels the invitation. Otherwise, it prints only the words on standard output, and
exits while the invitation stays open.`,
    )
    .option('--read-only', 'invite a device that can read files but not change them')
    .option('--storage', 'invite a storage device, which holds encrypted data and cannot read it')
    .option('--for <time>', 'how long the invitation works, such as 2m or 1h; at most 1d (default: 10m)')
    .option('--wait', 'wait until the invitation ends, and fail unless a device has joined')
    .option('--no-wait', 'exit at once, even on a terminal')
    .option('--cancel', 'cancel all open invitations of this device')
    .option('--json', 'print one JSON object; with --wait, a second one tells how the invitation ended')
    .addHelpText(
      'after',
      `
Examples:
  dfs invite
  dfs invite --storage --for 1h
  ssh desk dfs invite | dfs join -`,
    )
    .action((options: Options) =>
      run(command, (context) => (options.cancel ? cancel(context, options) : invite(context, options)), {
        onInterrupt: 'command',
      }),
    )
}

async function invite(context: Context, options: Options): Promise<void> {
  if (options.readOnly && options.storage) throw usage('use either --read-only or --storage, not both')
  const role = options.readOnly ? 'read-only' : options.storage ? 'storage' : 'full'
  const span = options.for === undefined ? undefined : readSpan(options.for)
  if (span && 'problem' in span)
    throw usage(`--for: '${options.for}' ${span.problem.replace('2h or 30d', '10m or 2h')}`)
  const daemon = await context.daemon()
  if (!daemon)
    throw fail(
      'DAEMON_UNREACHABLE',
      'an invitation requires the daemon, which is not running; start it with dfs mount DIR or dfs serve',
    )
  const invitation = await daemon.invite({ role, forMs: span?.value })
  try {
    await (options.json ? writeJson(invitation) : show(context, invitation))
    if (options.wait ?? (process.stdout.isTTY && !options.json)) await wait(context, daemon, invitation, options)
  } finally {
    if (context.signal.aborted) await daemon.cancelInvitations(invitation.id)
  }
  context.signal.throwIfAborted()
}

async function show(context: Context, invitation: Invitation): Promise<void> {
  const { words, role, expiresMs, addresses, discovery, bootstrap } = invitation
  if (process.stdout.isTTY && !context.quiet) await write(`${(await import('uqr')).renderUnicodeCompact(words)}\n`)
  await writeLine(words)
  const peers = addresses.map((address) => `--peer ${address.includes('[') ? `'${address}'` : address}`)
  const needed = discovery.length === 0 ? peers.splice(0, 1) : []
  if (bootstrap.length > 0) needed.push(`--bootstrap ${bootstrap.join()}`)
  tell(context, `\nOn the other machine, run:\n\n  ${['dfs join', words, ...needed].join(' ')}\n`)
  if (peers.length > 0)
    tell(context, `If it does not find this device, ${discovery.length === 0 ? 'use' : 'add'} ${peers.join(' or ')}.`)
  tell(context, `${MEANING[role]}\nThe words work once, until ${formatTime(expiresMs)}. Keep them secret until then.`)
}

async function wait(context: Context, daemon: InvitationsApi, { id }: Invitation, { json }: Options): Promise<void> {
  if (!json) tell(context, 'Waiting for the other machine. Press Ctrl-C to cancel the invitation.')
  const outcome = await daemon.waitForInvitation(id, context.signal).catch((error: unknown) => {
    // A daemon that stops interrupts its calls.
    if (context.signal.aborted || !isDfsError(error, 'EINTR')) throw error
    throw fail(
      'DAEMON_UNREACHABLE',
      'the daemon stopped, which ended the invitation; start it and run dfs invite again',
    )
  })
  if (json) await writeJson(outcome)
  const text = outcomeText(outcome)
  if (outcome.state !== 'joined') return context.warn(text)
  if (!json) tell(context, `${visible(text.replace(/^the/, 'The'))}.`)
}

async function cancel(context: Context, options: Options): Promise<void> {
  if ([options.readOnly, options.storage, options.for, options.wait].some((given) => given !== undefined))
    throw usage('--cancel cannot be combined with options for a new invitation')
  const canceled = (await (await context.daemon())?.cancelInvitations()) ?? 0
  if (options.json) return writeJson({ canceled })
  if (canceled === 0) return context.say('No invitation is open.')
  context.say(`Canceled ${canceled === 1 ? '1 invitation' : `${canceled} invitations`}.`)
}

/** Standard output has only the words, and the commands here are for another machine and its store. */
function tell(context: Context, text: string): void {
  if (!context.quiet) process.stderr.write(`${text}\n`)
}

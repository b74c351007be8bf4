/** What the status, the page and the alerts say about mailboxes. */
import type { Finding } from '../api.js'
import type { MailboxStatus, MailboxWaiting } from '../api/mailboxes.js'
import { formatSize, formatSpan, plural } from './wording.js'

/** It is normal that a device is off, or a disk is unplugged, for less than this. */
const PATIENCE_MS = 3 * 86_400_000
const CONNECT = 'Run dfs here and on another full device at the same time, once.'
const FULL = 'The rest follows when the other devices have collected what is there.'

const sentence = (text: string): string => `${text[0].toUpperCase()}${text.slice(1)}.`
const spanSince = (atMs: number, nowMs: number): string => formatSpan(Math.max(0, nowMs - atMs))

function waitingText({ name, changes, bytes, sinceMs, isSubscribed }: MailboxWaiting, nowMs: number): string {
  const what = [changes > 0 && plural(changes, 'change'), bytes > 0 && formatSize(bytes)].filter(Boolean).join(', ')
  return `Waiting for ${name}${isSubscribed ? '' : ', which has not added this mailbox yet'}: ${what}, for ${spanSince(sinceMs, nowMs)}.`
}

/** The state of a mailbox, in sentences. */
export function mailboxLines(mailbox: MailboxStatus, nowMs: number): string[] {
  const { lastSyncMs, failure, hasUnposted, isFull, waiting, needsLink, advice = CONNECT, delays } = mailbox
  return [
    lastSyncMs === null ? 'Not synced yet.' : `Synced ${spanSince(lastSyncMs, nowMs)} ago.`,
    failure && sentence(failure),
    needsLink && `Changes cannot pass, because ${needsLink}. ${advice}`,
    ...waiting.map((one) => waitingText(one, nowMs)),
    hasUnposted && 'The latest changes have not been posted yet.',
    isFull && `It is full. ${FULL}`,
    ...delays.map((text) => `Delayed: ${text}.`),
  ].filter((line) => typeof line === 'string')
}

export function* mailboxFindings(mailboxes: readonly MailboxStatus[], nowMs: number): Generator<Finding> {
  const warning = (title: string, text: string, advice: string): Finding => ({
    level: 'warning',
    code: 'mailbox',
    title,
    text,
    advice,
  })
  for (const { name, address, lastSyncMs, failure, hasUnposted, isFull, waiting, needsLink, advice } of mailboxes) {
    const overdue = waiting.filter(({ sinceMs }) => nowMs - sinceMs > PATIENCE_MS)
    const isUrgent = (hasUnposted && !address.startsWith('file:')) || nowMs - (lastSyncMs ?? 0) >= PATIENCE_MS
    if (needsLink)
      yield warning(
        'Devices must connect',
        `Changes cannot pass through the mailbox ${name}, because ${needsLink}.`,
        advice ?? CONNECT,
      )
    else if (failure && isUrgent)
      yield warning(
        'Mailbox unavailable',
        `Changes cannot be ${hasUnposted ? 'posted to' : 'collected from'} the mailbox ${name}.`,
        'Run `dfs mailbox sync` to see why.',
      )
    else if (isFull && waiting.length > 0) yield warning('Mailbox full', `The mailbox ${name} is full.`, FULL)
    else if (overdue.length > 0)
      yield warning(
        'Changes are waiting',
        `The mailbox ${name} has not been emptied. ${overdue.map((one) => waitingText(one, nowMs)).join(' ')}`,
        'Run `dfs mailbox sync` there.',
      )
  }
}

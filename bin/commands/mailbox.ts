import type { Command } from 'commander'
import type { MailboxReport } from '../../lib/api/mailboxes.js'
import { fail, isDfsError } from '../../lib/errors.js'
import { listFiles } from '../../lib/placement/last-copy.js'
import { mailboxLines } from '../../lib/status/mailbox-text.js'
import { plural } from '../../lib/status/wording.js'
import { shownAddress } from '../../lib/store/backends/load.js'
import { parseSize } from '../amounts.js'
import { readAddress } from '../backend-option.js'
import { run, usage, type Context } from '../context.js'
import { formatBytes, progressLine, visible, writeJson, writeLine } from '../output.js'

interface Options {
  limit?: string
  json?: boolean
}

const LIMITS = 'A mailbox does not count as a copy of your files, and file locks do not apply across it.'

export function define(command: Command): void {
  command
    .description(
      `Syncs devices that are never on at the same time, through an S3 bucket, a network folder or a USB
disk. The mailbox holds only encrypted changes that another device has not collected yet. Add it on
each device. The devices must have connected to each other once.

The daemon uses its mailboxes by itself. \`dfs mailbox sync\` does so now, and returns when you can
eject the disk. After you have restored a store or set a device aside, \`dfs mailbox recover NAME\`
copies the files that only the mailbox has into a new folder. See docs/reference/mailboxes.md for the details.`,
    )
    .option('--limit <size>', 'with add: how much this device may store in the mailbox, at least 64M (default: 4G)')
    .option('--json', 'with list or sync: print one JSON object')
    .addHelpText(
      'after',
      `
Examples:
  dfs mailbox add cloud s3://bucket/dfs
  dfs mailbox add usb /media/usb/dfs --limit 50G
  dfs mailbox sync
  dfs mailbox list
  dfs mailbox remove usb`,
    )
    .action(
      (
        action: string = 'list',
        name: string | undefined,
        target: string | undefined,
        { limit, json = false }: Options,
      ) =>
        run(command, async (context) => {
          if (limit !== undefined && action !== 'add') throw usage('--limit applies only to dfs mailbox add')
          if (json && action !== 'list' && action !== 'sync') throw usage('--json applies only to list and sync')
          if (action === 'add' && name !== undefined && target !== undefined) return add(context, name, target, limit)
          if (action === 'remove' && name !== undefined && target === undefined) return remove(context, name)
          if (action === 'recover' && name !== undefined && target === undefined) return recover(context, name)
          if (action === 'sync' && target === undefined) {
            const { reportingMassChanges } = await import('../mass-changes.js')
            return reportingMassChanges(context, await context.drive(), () => sync(context, name, json))
          }
          if (action === 'list' && name === undefined) return list(context, json)
          throw usage(
            'use dfs mailbox add NAME TARGET, dfs mailbox sync [NAME], dfs mailbox list, dfs mailbox recover NAME, or dfs mailbox remove NAME',
          )
        }),
    )
}

async function add(context: Context, name: string, target: string, limit: string | undefined): Promise<void> {
  const limitBytes = limit === undefined ? undefined : parseSize('--limit', limit)
  const address = await readAddress(target, { isBackup: true })
  const { notices } = await (await context.drive()).addMailbox(name, { ...address, limitBytes })
  for (const text of notices) context.notice(text)
  context.say(
    `Added the mailbox ${visible(name)}. Add it on your other devices too, and run \`dfs mailbox sync\` to use it now.`,
  )
  context.say(LIMITS)
}

async function remove(context: Context, name: string): Promise<void> {
  const { isCleared } = await (await context.drive()).removeMailbox(name)
  context.say(`Removed the mailbox ${visible(name)}.`)
  if (!isCleared)
    context.notice(
      'some data stays there, because the mailbox could not be reached or may have the only copy; other devices may keep posting for this one',
    )
}

async function recover(context: Context, name: string): Promise<void> {
  const drive = await context.drive()
  const { folder, files, incomplete, hasGap, isCleared, isAside } = await context.working((onProgress) =>
    drive.recoverMailbox(name, onProgress, context.signal),
  )
  context.say(folder === null ? 'No files were copied.' : `Copied ${plural(files, 'file')} to ${visible(folder)}.`)
  if (incomplete.files > 0)
    context.notice(`skipped ${listFiles(incomplete)}, because some content or the version that was edited is missing`)
  if (hasGap) context.notice('some changes are missing or damaged, so files may be missing, unfinished or out of date')
  if (isCleared) return context.say(`Removed the recovered changes from the mailbox ${visible(name)}.`)
  if (isAside && !hasGap && incomplete.files === 0) return
  if (isAside) return context.warn('the changes stay in the mailbox, and arrive completely if their device returns')
  context.warn(
    'the changes stay in the mailbox; try again if it was incomplete, or give up the rest by deleting the folder that dfs mailbox names',
  )
}

async function list(context: Context, isJson: boolean): Promise<void> {
  const mailboxes = await (await context.drive()).mailboxes()
  if (isJson) return writeJson({ mailboxes })
  for (const one of mailboxes) {
    const title = `${one.name}: ${shownAddress(one.address)}, ${formatBytes(one.storedBytes)} of ${formatBytes(one.limitBytes)}`
    await writeLine([title, ...mailboxLines(one, Date.now())].map(visible).join('\n  '))
  }
  context.say(
    mailboxes.length > 0 ? LIMITS : 'This device has no mailboxes. Add one with `dfs mailbox add NAME TARGET`.',
  )
}

/** The failure of one mailbox does not stop the others. */
async function sync(context: Context, only: string | undefined, isJson: boolean): Promise<void> {
  const drive = await context.drive()
  const names = only === undefined ? (await drive.mailboxes()).map(({ name }) => name) : [only]
  if (names.length === 0) throw fail('ENOENT', 'this device has no mailboxes; add one with dfs mailbox add NAME TARGET')
  const mailboxes: MailboxReport[] = []
  const isOutdated = async (name: string): Promise<boolean> =>
    (await drive.mailboxes()).some((one) => one.name === name && one.hasUnposted && !one.failure && !one.needsLink)
  // The second pass posts what a later mailbox has brought, and what the merge has caused, such as a conflict branch.
  for (const [i, name] of [...names, ...names].entries()) {
    if (i >= names.length && !(await isOutdated(name))) continue
    const progress = progressLine(context.quiet)
    try {
      const report = await drive.syncMailbox(name, progress.update, context.signal).finally(() => progress.end())
      mailboxes.push(report)
      const title = `${name}: sent ${formatBytes(report.sentBytes)}, received ${formatBytes(report.receivedBytes)}.`
      if (!isJson) context.say([title, ...mailboxLines(report, Date.now()).slice(1)].map(visible).join('\n  '))
      if (report.needsLink)
        context.warn(`${name}: ${report.advice ? report.needsLink : 'the devices have to connect directly once'}`)
    } catch (error) {
      if (names.length === 1 || !isDfsError(error) || context.signal.aborted) throw error
      context.warn(`${name}: ${error.message}`)
    }
  }
  if (isJson) await writeJson({ mailboxes })
}

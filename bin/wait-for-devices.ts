/** The wait of `dfs sync --wait`, and what it tells the user. */
import type { AbsentDevice, OnProgress } from '../lib/api.js'
import { fail, isDfsError } from '../lib/errors.js'
import type { Context } from './context.js'
import { formatAge } from './table.js'

/** Without a terminal there is no progress line, so a longer wait is explained once. */
const EXPLAIN_MS = 10_000
const MAX_REOPENS = 3

/** Throws EAGAIN after `timeoutMs`, and DAEMON_UNREACHABLE if the other devices cannot be reached at all. */
export async function waitForDevices(context: Context, timeoutMs = Infinity): Promise<void> {
  const drive = await context.drive()
  const others = (await drive.devices()).filter((d) => !d.isThisDevice && !d.isAway && d.role !== 'guest')
  const isOffline = !context.config.node && !(await context.daemon()) && (await drive.mailboxes()).length === 0
  const beganMs = performance.now()
  let isExplained = process.stderr.isTTY
  const watching =
    (show: OnProgress): OnProgress =>
    (progress) => {
      show(progress)
      const waitedMs = performance.now() - beganMs
      if (isOffline && others.length > 0)
        throw fail(
          'DAEMON_UNREACHABLE',
          'dfs is not running, so it cannot ask the other devices; mount the drive first',
        )
      if (waitedMs > timeoutMs) throw fail('EAGAIN', `the sync is not complete (${progress.phase})`)
      if (isExplained || waitedMs < EXPLAIN_MS) return
      isExplained = true
      context.notice(progress.phase)
    }
  const { absent } = await context.working((show) => acrossReopening(context, () => drive.waitPlaced(watching(show))))
  for (const device of absent) context.notice(describeAbsent(device))
  if (!process.stdout.isTTY || absent.length > 0) return
  context.say(
    others.length > 0
      ? 'The data is on every device that should store it.'
      : 'The data is saved, but the drive has no other devices.',
  )
}

/** Repeats a call that was cut off because the daemon has reopened its store, as it does in a resync. */
async function acrossReopening<T>(context: Context, call: () => Promise<T>): Promise<T> {
  for (let reopens = 0; ; reopens++) {
    try {
      return await call()
    } catch (error) {
      if (!isDfsError(error, 'STORE_STOPPED') || reopens === MAX_REOPENS || !(await context.daemon())) throw error
    }
  }
}

function describeAbsent({ name, heardMs, standIn }: AbsentDevice): string {
  const place = `the ${standIn.kind === 'mailbox' ? 'mailbox' : 'storage device'} ${standIn.name}`
  const news = heardMs === null ? 'there has been no news from it' : `its last news is from ${formatAge(heardMs)}`
  return `${name} is not connected, so this device synced with ${place} instead; ${news}`
}

import { upgradeFindings } from '../lib/status/upgrade-findings.js'
import type { Context } from './context.js'
import { visible } from './output.js'

/** For a command that counts on other devices. Its own messages would only say that they are not connected. */
export async function noticeUpgrades(context: Context): Promise<void> {
  const devices = await (await context.drive()).devices()
  for (const { text, advice } of upgradeFindings(devices)) context.notice(visible(`${text} ${advice!}`))
}

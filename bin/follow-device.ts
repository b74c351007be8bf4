/** `dfs devices follow`: says who would leave the drive and who would get into it, and asks. */
import type { FollowPlan } from '../lib/api.js'
import { confirmLoss, shouldAsk, type ConfirmOptions } from './confirm-loss.js'
import { usage, type Context } from './context.js'
import { visible, writeJson } from './output.js'

/** As in the status. A stolen device could generate a key whose id shares a shorter prefix. */
const ID_CHARS = 12

export async function followDevice(context: Context, given: string, options: ConfirmOptions): Promise<void> {
  const drive = await context.drive()
  const plan = await drive.planFollow(given.toLowerCase())
  const text = describe(plan)
  if (shouldAsk(options)) await confirmLoss(text, 'Follow that device?')
  else if (!(options.yes && options.json)) process.stderr.write(`${text}\n`)
  if (plan.toConfirm.length > 0 && !options.yes && !shouldAsk(options))
    throw usage('this gives the drive to removed or unknown members; check the ids, and add --yes to confirm')
  await drive.followDevice(plan.device.id, { confirmed: plan.toConfirm })
  if (options.json)
    return writeJson({ device: given, leaving: plan.leaving, returning: plan.returning, joining: plan.joining })
  context.say('This device now has the same members as that one.')
}

function label({ id, name }: { id: string; name: string | null }): string {
  return name === null ? id.slice(0, ID_CHARS) : `${visible(name)} (${id.slice(0, ID_CHARS)})`
}

function describe({ device, leaving, returning, joining }: FollowPlan): string {
  const section = (title: string, members: FollowPlan['leaving']): string[] =>
    members.length > 0
      ? [title, ...members.map((one) => `  ${label(one)}, ${one.role} ${one.isKey ? 'key' : 'device'}`)]
      : []
  const states = {
    member: 'is a member of the drive.',
    removed: 'has been removed from the drive. Do not follow it if it is lost or stolen.',
    unknown: 'is not known here. A stolen device can connect under a new id.',
  }
  return [
    `The device ${label(device)} ${states[device.state]}`,
    ...section('These members would leave the drive:', leaving),
    ...section('These removed members would return, and could read all files, including new ones:', returning),
    ...section(
      'These unknown members would join, and could read all files. The other side has chosen their names:',
      joining,
    ),
    'Known members appear under the names with which they joined. Compare the ids with dfs status on your devices.',
  ].join('\n')
}

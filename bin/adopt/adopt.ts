/** `dfs adopt`: shows the plan, carries it out, and says what is left to do. Paths are in Latin-1. */
import { chmodSync } from 'node:fs'
import { posix } from 'node:path'
import type { DriveStatus } from '../../lib/api.js'
import { codeOf, fail } from '../../lib/errors.js'
import { unitOfStore } from '../../lib/service/systemd/install.js'
import { plural } from '../../lib/status/wording.js'
import { bytesOf, shown } from '../../lib/util/latin1-paths.js'
import { mountOf, type Mount } from '../../lib/util/mount-table.js'
import { askYesOrNo } from '../ask.js'
import { shouldAsk, type ConfirmOptions } from '../confirm-loss.js'
import type { Context } from '../context.js'
import { sizeText } from '../local-text.js'
import { pathFields, visible, writeJson } from '../output.js'
import { holdingDownloads, requireCheckedKey } from '../update.js'
import { isConflict, moveKeepingBoth } from './keep-both.js'
import { makeLink, moveFolder, type AdoptWishes, type Kept } from './move.js'
import { noteOrigin } from './origins.js'
import { entryAt, mountsOfDrive, requireSymlinks, word } from './places.js'
import { planAdoptions, type Plan } from './plan.js'
import { stopResets, userDirsSettings, wouldBeReset } from './user-dirs.js'

export type AdoptOptions = AdoptWishes & ConfirmOptions

/** The plan names this many of the files that will stay. */
const MAX_FORESEEN = 5
const ROOT_IS_SHUT_OUT =
  'root cannot read the mount, so sudo and containers such as Docker will lose access to these folders; to allow it, add the line user_allow_other to /etc/fuse.conf, and mount the drive with -o allow_other'

export async function adopt(context: Context, folders: readonly string[], options: AdoptOptions): Promise<void> {
  const mounts = await mountsOfDrive(context)
  await holdingDownloads(context, options, async (isHeld) => {
    const status = await (await context.drive()).status()
    const plans = await planAdoptions(context, folders, mounts, options)
    const due = plans.filter(({ step }) => step !== 'none')
    if (plans.some(({ step }) => step === 'move')) requireCheckedKey(status, options)
    const say = (line: string): void => (options.json ? undefined : context.say(visible(line)))
    const stopsResets = due.some(({ path }) => wouldBeReset(path))
    for (const plan of plans) tellPlan(context, plan, options, say)
    if (due.some(({ target }) => shutsOutRoot(mounts, target))) context.notice(ROOT_IS_SHUT_OUT)
    if (stopsResets)
      say(
        `Will turn off xdg-user-dirs-update in ${userDirsSettings()}, which would reset these folders at a login before the mount.`,
      )
    if (options.dryRun) {
      const results = plans.map((plan) => resultOf(plan, plan.step === 'move' ? staying(plan.kept, options) : []))
      return options.json ? writeJson({ folders: results }) : undefined
    }
    if (due.length > 0 && shouldAsk(options) && !(await askYesOrNo('Continue?')))
      throw fail('EINTR', 'canceled; nothing was changed')
    for (const { path, target } of due) await requireSymlinks(path, target)
    if (stopsResets) tryToStopResets(context)
    const results = []
    for (const plan of plans) results.push(resultOf(plan, await carryOut(context, plan, options, isHeld, say)))
    if (options.json) return writeJson({ folders: results })
    if (due.length > 0 && results.some(({ kept }) => kept.length === 0))
      for (const line of nextSteps(status, due)) say(line)
  })
}

/** The kernel admits only the user who has made a FUSE mount, unless it has `allow_other`. */
function shutsOutRoot(mounts: readonly Mount[], target: string): boolean {
  const options = mountOf(mounts, target)?.options
  return options !== undefined && !options.includes('allow_other') && !options.includes('user_id=0')
}

function staying(kept: readonly Kept[], { keepBoth }: AdoptOptions): readonly Kept[] {
  return keepBoth ? kept.filter((one) => !isConflict(one)) : kept
}

function tellPlan(context: Context, plan: Plan, options: AdoptOptions, say: (line: string) => void): void {
  const [path, target] = [shown(plan.path), shown(plan.target)]
  if (plan.step === 'none') return say(`${path} already leads to ${target}.`)
  if (plan.step === 'link') return say(`Will create ${path} as a symlink to ${target}.`)
  const { size, isJoining, lowerMode, replacing, warnings } = plan
  const kept = staying(plan.kept, options)
  const verb = isJoining ? `join ${path} (${sizeText(size)}) with the existing` : `move ${path} (${sizeText(size)}) to`
  say(`Will ${verb} ${target}, and leave a symlink.`)
  if (lowerMode !== undefined) say(`  It gets the mode ${lowerMode.toString(8)}, to stay as private as it is now.`)
  for (const one of replacing)
    say(`  ${shown(one.path)} is newer, and will replace the drive's version${one.isCertain ? '' : ' if they differ'}.`)
  if (options.keepBoth && isJoining)
    say("  Files and repositories that differ from the drive's will become conflict copies.")
  for (const one of kept.slice(0, MAX_FORESEEN)) say(`  ${shown(one.path)} will stay: ${one.text}.`)
  if (kept.length > MAX_FORESEEN) say(`  ${kept.length - MAX_FORESEEN} more will stay.`)
  if (kept.length > 0) say('  The symlink has to wait until the folder is empty.')
  for (const warning of warnings) context.notice(warning)
}

function tryToStopResets(context: Context): void {
  try {
    stopResets()
  } catch (error) {
    context.notice(
      `cannot write ${userDirsSettings()} (${codeOf(error)}); add the line enabled=False to it before you log out`,
    )
  }
}

/** Returns the files that have stayed. */
async function carryOut(
  context: Context,
  plan: Plan,
  options: AdoptOptions,
  isHeld: boolean,
  say: (line: string) => void,
): Promise<Kept[]> {
  if (plan.step === 'none') return []
  const { store } = context.config
  const [path, target] = [shown(plan.path), shown(plan.target)]
  noteOrigin(store, plan, true)
  if (plan.step === 'move') {
    // The move gives the source's mode to the copy before it has any contents.
    if (plan.lowerMode !== undefined) chmodSync(bytesOf(plan.path), plan.lowerMode)
    const move = options.keepBoth ? moveKeepingBoth : moveFolder
    const { removed, replaced, kept } = await move(context, plan, options, isHeld, say)
    for (const one of replaced) say(`${shown(one)} has replaced the drive's version.`)
    if (kept.length > 0) {
      for (const one of kept) context.warn(`kept ${shown(one.path)}: ${one.text}`)
      say(`Moved ${plural(removed, 'file')} to ${target}. ${path} is not empty, so it is not a symlink yet.`)
      for (const advice of new Set(kept.map((one) => adviceOn(one, plan, options)))) say(`  ${advice}`)
      say('  Then run the same command again.')
      return kept
    }
  }
  await makeLink(plan)
  noteOrigin(store, plan, false)
  say(`${path} now leads to ${target}.`)
  return []
}

function adviceOn({ path, reason }: Kept, { target }: Plan, { update }: AdoptOptions): string {
  if (reason === 'differs' && entryAt(path)?.isDirectory() && entryAt(`${path}/.git`))
    return `Do not delete ${shown(path)}, which may have the only copy of commits and stashes. Rename it, or add --keep-both to make it a conflict copy.`
  const compare = `Compare what differs with its version in ${shown(target)}. Rename yours to keep both, or delete it if you are sure that you do not need it.`
  switch (reason) {
    case 'differs':
    case 'newer':
      return update
        ? compare
        : `${compare} With --keep-both, it becomes a conflict copy. With --update, a newer file replaces the drive's.`
    case 'type':
      return 'Rename what is a file on one side and a folder on the other.'
    case 'special':
      return 'Delete the sockets, pipes and device files.'
    case 'local':
      return `Move the local folders into ${shown(target)} with mv, or delete them if you can rebuild them.`
    case 'in-use':
      return 'Close the programs that use the folder.'
    default:
      return `Fix the problems above, or move those files into ${shown(target)} yourself.`
  }
}

function nextSteps({ store, cache }: DriveStatus, due: readonly Plan[]): string[] {
  const install = `dfs service install --mount ${word(posix.dirname(due[0].target))}`
  const pin = `dfs pin ${due.map(({ target }) => word(target)).join(' ')}`
  return [
    !unitOfStore(store) &&
      `The symlinks work only while the drive is mounted. To mount it at each login, run \`${install}\`.`,
    cache.limitBytes !== null && `This device is a cache. To keep these files available offline, run \`${pin}\`.`,
    'Backup programs do not follow symlinks. `dfs status` shows when the files have a second copy.',
  ].filter((line) => line !== false)
}

function resultOf({ path, target, step }: Plan, kept: readonly Kept[]): Record<string, unknown> & { kept: object[] } {
  return {
    ...pathFields(bytesOf(path)),
    target: shown(target),
    step,
    kept: kept.map((one) => ({ ...pathFields(bytesOf(one.path)), reason: one.reason })),
  }
}

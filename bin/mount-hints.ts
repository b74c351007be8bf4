/** What `dfs mount` and `dfs unmount` say about the drive's other mounts, and about the folder below a mount. */
import { readlinkSync } from 'node:fs'
import type { MountAnswer } from '../lib/client/mounting.js'
import { fail } from '../lib/errors.js'
import { listOf } from '../lib/status/wording.js'
import { isWithin } from '../lib/util/mount-table.js'
import { orElse } from '../lib/util/processes.js'
import { shellWord } from '../lib/util/shell-word.js'
import { usage, type Context } from './context.js'
import { visible } from './output.js'

const word = (path: string): string => shellWord(Buffer.from(path))

/** Explains what may surprise the user about a new mount. */
export async function explainMount(
  context: Context,
  { dir, hidden }: Pick<MountAnswer, 'dir' | 'hidden'>,
): Promise<void> {
  const others = (await mountpointsOf(context)).filter((other) => other !== dir)
  if (others.length > 0) {
    context.say(`This is the same drive as on ${visible(listOf(others))}: the folders show the same files.`)
    if (!hidden) context.say('To add a folder to the drive, use `dfs adopt`. A separate drive needs its own --store.')
  }
  if (hidden) {
    const mount = others.length > 0 ? '' : ' mount the drive on an empty folder,'
    context.say(
      `To move the hidden files into the drive, run \`dfs unmount ${word(dir)}\`,${mount} and run \`dfs adopt ${word(dir)}\`.`,
    )
  }
  // The path of a folder stays the same when a mount covers it.
  const current = orElse(undefined, () => readlinkSync('/proc/self/cwd'))
  if (current !== undefined && isWithin(current, dir))
    context.say(`Your shell is still in the folder that the mount covers. To enter the drive, run \`cd ${word(dir)}\`.`)
}

/** Throws NOT_MOUNTED if the drive has no mount, and USAGE if it has several. */
export async function onlyMount(context: Context): Promise<string> {
  const dirs = await mountpointsOf(context)
  if (dirs.length > 1) throw usage(`the drive is mounted on ${listOf(dirs)}; name one folder, or run dfs stop`)
  if (dirs.length === 1) return dirs[0]
  throw fail(
    'NOT_MOUNTED',
    `the drive in ${context.config.store} is not mounted; name the folder to unmount another drive or a stale mount`,
  )
}

async function mountpointsOf(context: Context): Promise<string[]> {
  return (await (await context.daemon())?.mountpoints()) ?? []
}

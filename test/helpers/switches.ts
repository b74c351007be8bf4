/** A repository with three branches on mounted devices that have parted. */
import type { Assert } from 'brittle'
import { MountedDevices, type MountedDevice } from './mounted-devices.js'
import { need } from './programs.js'
import { REPOSITORY } from './run.js'
import { until } from './until.js'

export const GIT = `export PATH="${REPOSITORY}/.ci/recent-git/bin:$PATH" GIT_CONFIG_GLOBAL=/dev/null EMAIL=a@example.org GIT_AUTHOR_NAME=a GIT_COMMITTER_NAME=a`
export const FILES = "grep -r '' . --exclude-dir=.git --exclude=.git | sort | xargs"
export const STATE = `git branch --show-current; git status --porcelain | xargs; ${FILES}`
export const WORK = {
  desk: 'git switch -q release; echo desk >>price; echo draft >draft',
  lap: 'git switch -q trial; echo lap >new/file; git commit -qam lap; echo staged >login; git add login',
}

export const git = (device: MountedDevice, script: string, dir = 'repo'): Promise<string> =>
  device.sh(`${GIT}; cd "${dir}"; ${script}`)

export async function repository(t: Assert, names = ['desk', 'lap'], init = 'repo; cd repo'): Promise<MountedDevices> {
  need('git')
  const devices = await MountedDevices.start(t, names, { retention: 'auto' })
  await git(
    devices.all[0],
    `git init -q --template= -b main ${init}; mkdir old; for f in price login old/file; do echo main >$f; done
    git add -A; git commit -qm first; git switch -qc release; echo release >price; git commit -qam release
    git switch -qc trial main; git mv old new; echo trial >login; git commit -qam trial; git switch -q main`,
    '.',
  )
  await devices.part()
  return devices
}

/** Lets the devices meet, and do all their work after the merge. */
export async function rest(devices: MountedDevices): Promise<void> {
  // As after a real time apart, no device has work that is not in its log yet.
  for (const { drive } of devices.all) await drive.files.flushAll().then(() => drive.journal.entered())
  await devices.meet()
  await until('no work is left', async () => {
    let hadWork = false
    for (const { drive } of devices.all) if (await drive.afterMerge.flush()) hadWork = true
    await devices.settle()
    return !hadWork
  })
}

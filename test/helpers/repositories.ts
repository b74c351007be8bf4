/** Real git on two mounted devices. */
import type { Assert } from 'brittle'
import { MountedDevices, type MountedDevice } from './mounted-devices.js'
import { need } from './programs.js'
import { until } from './until.js'

const SETUP = `export GIT_CONFIG_GLOBAL=/dev/null GIT_AUTHOR_NAME=a GIT_AUTHOR_EMAIL=a@example.org
  export GIT_COMMITTER_NAME=a GIT_COMMITTER_EMAIL=a@example.org
  commit() { echo $1 >$1; git add $1; git commit -qm $1; }`

export const git = (device: MountedDevice, script: string, dir = 'repo'): Promise<string> =>
  device.sh(`${SETUP}; cd ${dir}; ${script}`)
export const lines = (text: string): string[] => text.split('\n').filter(Boolean).sort()
export const branches = async (device: MountedDevice, dir?: string): Promise<string[]> =>
  lines(await git(device, `git for-each-ref --format='%(refname:short) %(subject)' refs/heads`, dir)).map((line) =>
    line.replace(/-conflict-.*-[0-9a-f]{7}/, '-conflict'),
  )

interface Parted {
  devices: MountedDevices
  desk: MountedDevice
  lap: MountedDevice
  /** Connects the devices, and waits until they have tidied up. */
  meet: () => Promise<void>
}

/** Two devices that have the repository `repo`, and have parted. */
export async function repository(t: Assert, script = ''): Promise<Parted> {
  need('git')
  const devices = await MountedDevices.start(t, ['desk', 'lap'])
  const [desk, lap] = devices.all
  await git(desk, `git init -q --template= -b main repo; cd repo; commit first; ${script}`, '.')
  await devices.part()
  const meet = async () => {
    // If the last commit arrived later than the others, the one before it would get a branch too.
    for (const { drive } of devices.all) await drive.files.flushAll().then(() => drive.journal.entered())
    await devices.meet()
    await until('nothing is left to tidy', async () => {
      const hadWork = await Promise.all(
        devices.all.flatMap(({ drive }) => [drive.gitRefs.flush(), drive.gitExcludes.flush()]),
      )
      await devices.settle()
      return !hadWork.includes(true)
    })
  }
  return { devices, desk, lap, meet }
}

/** Git works without a complaint, and keeps the commits even when it forgets its reflogs. */
export async function checkHealthy(t: Assert, device: MountedDevice, subjects: string[], dir?: string): Promise<void> {
  const conflicts = (await device.drive.conflicts()).map(({ aside, branch }) => branch?.name ?? aside.path.toString())
  t.alike(
    conflicts.filter((path) => /\.git\/|^\/bare/.test(path)),
    [],
  )
  t.is((await device.drive.status()).conflicts, conflicts.length)
  const clean = 'git reflog expire --expire=now --all; git gc -q --prune=now; git fsck --no-dangling --no-progress'
  t.is(await git(device, `(${clean}) 2>&1`, dir), '')
  const all = lines(await git(device, 'git log --all --format=%s', dir))
  t.alike(
    subjects.filter((subject) => !all.includes(subject)),
    [],
    'no commit is missing',
  )
}

/** Joins the two halves that know nothing of each other: a drive, and the drivers that mount it. */
import type { Dir } from 'node:fs'
import { opendirSync } from 'node:fs'
import { Drive } from '../lib/drive.js'
import { fail } from '../lib/errors.js'
import type { Hidden, MountRequest } from '../lib/client/mounting.js'
import type { Mounted, Mounter } from '../lib/service/mounts.js'
import type { StoragePeer } from '../lib/storage-peer/storage-peer.js'
import { unreadable } from '../lib/storage-peer/unreadable.js'
import { filesIn, refuseStore } from '../mount/hidden.js'
import { usersOf } from '../mount/mount-users.js'
import type { Operations } from '../mount/operations.js'
import { lackingOptions, parseMountOptions } from '../mount/options.js'
import { copiesOf, placeOf } from '../mount/place.js'
import { operationsOf } from '../mount/router.js'
import { mountAt, mounts } from '../mount/table.js'
import { mountOf } from '../lib/util/mount-table.js'
import { requireMountSupport } from './mount-checks.js'
import { canRemount } from '../mount/kernel/remount.js'
import { isBug } from '../lib/faults/causes.js'
import { CoveredFolder } from '../mount/covered-folder.js'
import { addOwnMount } from '../lib/util/own-mounts.js'
import { refuseNeededPaths } from './daemon-paths.js'
import { KeptMounts } from './kept-mounts.js'
import type { KeptMount } from '../mount/kept/kept-mount.js'
import { native } from '../mount/native/index.js'

export const DRIVERS = ['kernel', 'fuse-native'] as const

export function mounterOf(drive: Drive | StoragePeer): Mounter {
  if (!(drive instanceof Drive)) return { mount: () => Promise.reject(unreadable()), holders: usersOf }
  /** Of its file systems, by which the kernel's table knows them. */
  const devices = new Set<string>()
  const keptMounts = new KeptMounts(drive)
  return {
    inherit: (serve) => keptMounts.inherit(serve),
    async mount(request: MountRequest): Promise<Mounted> {
      requireMountSupport(request.driver)
      const options = parseMountOptions(request.options)
      const kept = keptMounts.take(request)
      const former = kept?.former
      let filesystem: Operations
      try {
        // A call on a former mount would wait until it is served.
        if (!request.via && !former) await refuseStore(request.dir, drive.dir)
        if (!former) await refuseItself(request.dir, devices)
        refuseNeededPaths(request.dir, drive.dir)
        await drive.tiering.admitMount(request.dir, { isAutomount: Boolean(request.via ?? former) })
        filesystem = operationsOf(drive, options, kept)
      } catch (error) {
        kept?.close()
        throw error
      }
      let folder: Dir | undefined
      let hidden: Hidden | undefined
      const hiddenFiles = async () => (hidden ??= (!folder && request.hidden) || await filesIn(folder))
      const covered = new CoveredFolder(drive.dir, request.dir)
      if (former?.fds.below !== undefined) covered.adopt(native().duplicate(former.fds.below))
      const keep = async (device: string) => kept?.keep({ dir: request.dir, driver: request.driver, options: request.options, hidden: await hiddenFiles() }, device, covered.fd)
      const below = async (path: string) => {
        try { folder = opendirSync(path) } catch { /* nothing is told of it then */ }
        covered.open(path)
      }
      const report = (error: unknown, changesDrive = false) => (isBug(error) ? drive.tasks.failRequest(error, { changesDrive }) : process.emitWarning(error as Error))
      const own = addOwnMount(request.dir)
      const mounted = await mountWith(request, below, filesystem, options, report, kept && { kept, keep })
        .catch(async (error: unknown) => {
          own.ended()
          kept?.close()
          await covered.mountFailed()
          if (!hidden) await folder?.close()
          throw error
        })
      own.mounted()
      hidden = await hiddenFiles()
      if (!former) await covered.mounted(hidden, options)
      // The drive's own status names its mounts too.
      const place = { dir: request.dir, driver: request.driver, options: request.options, below: covered }
      drive.mountpoints.push(place)
      const { device } = mounted
      if (device) devices.add(device)
      const forget = () => {
        drive.mountpoints.splice(drive.mountpoints.indexOf(place), 1)
        devices.delete(device)
        own.ended()
        void covered.close()
      }
      void mounted.closed.then(forget, forget)
      return {
        closed: mounted.closed, hidden,
        ...(device && { device, place: () => placeOf(request.dir, device), copies: () => copiesOf(device) }),
        unmount: (how) => mounted.unmount(how).then(() => void covered.close()),
        keepProtected: (isKept) => covered.keepProtected(isKept),
        ...(kept?.isKept && {
          kept: {
            atRisk: () => kept.atRisk(), pause: () => kept.pause(), resume: () => kept.resume(),
            leave: () => {
              covered.keepProtected()
              mounted.leave!()
              drive.life.defer('release', () => kept.close())
            },
          },
        }),
        abandon: () => abandon(filesystem),
        abort: () => {
          covered.keepProtected()
          abandon(filesystem)
          mounted.abort()
        },
      }
    },
    holders: usersOf,
    renewed,
    lacking: (had, wanted, isReadOnly) => lackingOptions(had.options, wanted.options, isReadOnly),
  }
}

/** See Mounter.renewed. */
export async function renewed(request: MountRequest): Promise<MountRequest | undefined> {
  if (process.platform !== 'linux') return request
  const mount = await mountAt(request.dir)
  if (mount?.type !== 'fuse.dfs') return undefined
  // The table lists only the restrictions.
  const allowed = ['suid', 'dev', 'exec'].filter((option) => !mount.options.includes(`no${option}`))
  const flags = [...allowed, ...mount.options.filter(canRemount)].filter((option) => process.geteuid!() === 0 || !['suid', 'dev'].includes(option))
  const nested = (await mounts()).filter(({ parent }) => parent === mount.id).map(({ path }) => path)
  return { ...request, nested, options: [...request.options, ...lackingOptions(request.options, flags)] }
}

/** A drive within itself could not be unmounted in any order. */
async function refuseItself(dir: string, devices: ReadonlySet<string>): Promise<void> {
  if (devices.size === 0) return
  const around = mountOf(await mounts(), dir)
  if (around && devices.has(around.device)) throw fail('USAGE', `${dir} is inside this drive, which is mounted on ${around.path}; choose a folder outside the drive`)
}

/** A session cannot be ended while the kernel has users for it; what it is asked can be refused. */
function abandon(operations: Operations): void {
  for (const name of REFUSED) Object.defineProperty(operations, name, { value: () => ENOTCONN, configurable: true })
}

const REFUSED: readonly (keyof Operations)[] = [
  'setattr', 'mknod', 'mkdir', 'symlink', 'link', 'unlink', 'rmdir', 'rename', 'open', 'create', 'tmpfile', 'read', 'write', 'flush', 'fsync', 'fsyncdir',
  'fallocate', 'copyFileRange', 'setxattr', 'removexattr',
]
/** What a program gets from a mount whose daemon is gone (errno(3)). */
const ENOTCONN = 107

async function mountWith({ dir, driver, via }: MountRequest, below: (path: string) => Promise<void>, operations: Operations, options: ReturnType<typeof parseMountOptions>, report: (error: unknown, isChange?: boolean) => void, keeping?: { kept: KeptMount; keep: (device: string) => Promise<void> }): Promise<Omit<Mounted, 'abandon'> & { device: string; leave?(): void }> {
  // Loaded when used: fuse-native does not install everywhere.
  switch (driver) {
    case 'kernel': {
      const { mountKernel } = await import('../mount/kernel/mount.js')
      return mountKernel({ dir, via, below, operations, options, ...keeping, session: { report } })
    }
    case 'fuse-native': {
      if (via) throw fail('USAGE', 'an automount point requires --driver kernel')
      const { mountFuseNative } = await import('../mount/fuse-native.js')
      return mountFuseNative({ dir, below, operations, options, report })
    }
    default:
      throw fail('USAGE', `unknown mount driver '${driver}'; choose one of ${DRIVERS.join(', ')}`)
  }
}

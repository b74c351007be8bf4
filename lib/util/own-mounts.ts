/**
 * Keeps the daemon off its own mounts. Its main thread answers their requests, so a call that it makes there never
 * returns. Every file that a user can name for the daemon is checked here, and programs are in start-program.ts.
 */
import { readFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { fail } from '../errors.js'
import { currentMounts, DFS_TYPE, leadsIntoDrive, mountsAlong } from './in-drive.js'

interface OwnMount {
  readonly dir: string
  device?: number | undefined
}

const ownMounts = new Set<OwnMount>()

/** Call it before mounting on `dir`. The device number also finds the mount after a folder above it has been renamed. */
export function addOwnMount(dir: string): { mounted(): void; ended(): void } {
  const own: OwnMount = { dir: Buffer.from(dir).toString('latin1') }
  ownMounts.add(own)
  return {
    mounted: () => void (own.device = deviceOf(own)),
    ended: () => void ownMounts.delete(own),
  }
}

export function ownMountDirs(): Set<string> {
  return new Set([...ownMounts].map(({ dir }) => Buffer.from(dir, 'latin1').toString()))
}

function deviceOf({ dir, device }: OwnMount): number | undefined {
  return device ?? currentMounts().findLast(({ path, type }) => path === dir && type === DFS_TYPE)?.device
}

/** Whether any step of `path` is in a mount of this process, or in a bind mount of one. */
export function leadsIntoOwnMount(path: string): boolean {
  if (ownMounts.size === 0) return false
  const devices = [...ownMounts].map(deviceOf)
  return mountsAlong(currentMounts(), path).some((mount) => mount && devices.includes(mount.device))
}

/** Returns `path`. Throws EDEADLK if it leads into a mount of this process. */
export function outsideOwnMounts(path: string): string {
  if (leadsIntoOwnMount(path))
    throw fail('EDEADLK', `${path} is in the drive, where its own daemon cannot read it; keep it in a local folder`)
  return path
}

/** Throws as `outsideOwnMounts` and `readFileSync`. */
export function readLocalFile(path: string): Buffer {
  return readFileSync(outsideOwnMounts(path))
}

export function localTempFolder(): string {
  return leadsIntoDrive(tmpdir()) ? '/tmp' : tmpdir()
}

/** Tells from /proc what the threads of this process wait for. Source: proc_pid_stat(5) and proc_pid_wchan(5). */
import { readdirSync } from 'node:fs'
import { currentMounts, DFS_TYPE, mountsAlong } from '../util/in-drive.js'
import { minorOf } from '../util/mount-table.js'
import { readNote } from '../util/note-file.js'

/** USER_HZ is 100 on all supported architectures. */
const MS_PER_TICK = 10
/** The kernel's functions in which a call waits for a FUSE daemon. */
const IN_FUSE = /request_wait_answer|fuse_/
/** Those in which Node waits for a child to load its program, or to end. */
const FOR_CHILD = /pipe_(read|wait)|ep_?poll|clone|vfork|do_wait/
const MAIN = `/proc/self/task/${process.pid}`

interface ThreadState {
  name: string
  state: string
  /** Without the time in the kernel, which grows without progress on a machine that is short of memory. */
  cpuMs: number
}

export function threadState(id: number | string): ThreadState | undefined {
  const [, name, rest] = /^\d+ \((.*)\) (.*)/s.exec(readNote(`/proc/self/task/${id}/stat`)) ?? []
  if (!rest) return undefined
  const fields = rest.split(' ')
  return { name, state: fields[0], cpuMs: Number(fields[11]) * MS_PER_TICK }
}

/** Whether the main thread waits for a lock while no thread waits for a disk, or waits for a mount of dfs. */
export function isDeadlocked(store: string): boolean {
  const place = readNote(`${MAIN}/wchan`)
  if (IN_FUSE.test(place)) return onlyDrivesAreBusy(store)
  if (FOR_CHILD.test(place)) return stuckChildren().length > 0 && onlyDrivesAreBusy(store)
  if (!place.includes('futex')) return false
  return !readdirSync('/proc/self/task').some((id) => {
    const thread = threadState(id)
    if (IN_FUSE.test(readNote(`/proc/self/task/${id}/wchan`))) return !onlyDrivesAreBusy(store)
    // The threads that notify the kernel wait for programs, which in turn wait for the main thread.
    return thread?.state === 'D' && !thread.name.startsWith('fuse-')
  })
}

/** The children that wait for a FUSE daemon. One that has not loaded its program yet keeps this process's mounts open. */
export function stuckChildren(): number[] {
  const children = readNote(`${MAIN}/children`).split(' ').filter(Boolean).map(Number)
  return children.filter((pid) => IN_FUSE.test(readNote(`/proc/${pid}/wchan`)))
}

/**
 * /proc does not say which mount a thread waits for, and disks with NTFS or exFAT can use FUSE too. So no such mount may
 * have a request outstanding. If that is unknown because another user has mounted it, it must not hold the store.
 */
function onlyDrivesAreBusy(store: string): boolean {
  const table = currentMounts()
  const ofStore = mountsAlong(table, store).at(-1)
  return table.every((mount) => {
    const holdsStore = mount.device === ofStore?.device
    if (!/^fuse(blk)?(\.|$)/.test(mount.type) || (mount.type === DFS_TYPE && !holdsStore)) return true
    const waiting = mount.type.startsWith('fuseblk')
      ? ''
      : readNote(`/sys/fs/fuse/connections/${minorOf(mount.device)}/waiting`)
    return waiting === '' ? !holdsStore : Number(waiting) === 0
  })
}

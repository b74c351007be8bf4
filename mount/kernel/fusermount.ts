/** Mounting for those who are not root, by fusermount3 (package fuse3), which is setuid. */
import { existsSync } from 'node:fs'

import { fail } from '../../lib/errors.js'
import { native } from '../native/index.js'
import type { MountOptions } from '../options.js'
import { MAX_WRITE } from './protocol.js'
import { errnoText } from '../errno.js'
import { findProgram, startProgram } from '../../lib/util/start-program.js'

/** The helper passes the descriptor of the mount over a socket whose number it finds in _FUSE_COMMFD. `ready` is called right before. Throws as mountKernel. */
export async function mountAsUser(path: string, options: MountOptions, ready: () => Promise<void>): Promise<number> {
  const pair = native().socketPair()
  if (typeof pair === 'number') throw fail('MOUNT_FAILED', `cannot create a socket for fusermount3: ${errnoText(-pair)}`)
  const [ours, theirs] = pair
  try {
    const list = ['fsname=dfs', 'subtype=dfs', 'default_permissions', `max_read=${MAX_WRITE}`, options.readOnly ? 'ro' : 'rw', 'nosuid', 'nodev']
    if (options.allowOther) list.push('allow_other')
    if (options.noExec) list.push('noexec')
    if (options.noAtime) list.push('noatime')
    await run(['-o', list.join(','), '--', path], path, theirs, ready)
    const fd = native().receiveFd(ours)
    if (fd < 0) throw fail('MOUNT_FAILED', `fusermount3 did not return a file descriptor for ${path}: ${errnoText(-fd)}`)
    return fd
  } finally {
    native().close(ours)
    native().close(theirs)
  }
}

/** Throws MOUNTPOINT_BUSY, or MOUNT_FAILED. */
export async function unmountAsUser(path: string, lazy: boolean): Promise<void> {
  await run([lazy ? '-uz' : '-u', '--', path], path)
}

/** Forking the daemon takes longer than mounting. So a shell is started before the folder is uncovered, and waits for a line. */
const ON_CUE = ['-c', 'read -r cue && exec "$@"', 'sh']
const NOT_FOUND = 127
const missing = (cause?: unknown) => fail('FUSE_MISSING', 'fusermount3 not found; install the package fuse3, or mount as root', cause)

async function run(args: string[], path: string, socket?: number, ready?: () => Promise<void>): Promise<void> {
  const program = findProgram('fusermount3')
  if (program === undefined) throw missing()
  const isCued = ready !== undefined && existsSync('/bin/sh')
  if (!isCued) await ready?.()
  const child = startProgram(isCued ? '/bin/sh' : program, isCued ? [...ON_CUE, program, ...args] : args, {
    stdio: [isCued ? 'pipe' : 'ignore', 'ignore', 'pipe', ...(socket === undefined ? [] : [socket])],
    env: { ...process.env, LC_ALL: 'C', ...(socket === undefined ? {} : { _FUSE_COMMFD: '3' }) },
  })
  let said = ''
  child.stderr!.setEncoding('utf8').on('data', (text: string) => (said = (said + text).slice(0, 4096)))
  const code = await new Promise<number>((resolve, reject) => {
    child.on('error', (error: NodeJS.ErrnoException) => reject(error.code === 'ENOENT'
      ? missing(error)
      : fail('MOUNT_FAILED', `cannot run fusermount3: ${error.code}`, error)))
    child.on('close', status => resolve(status ?? 1))
    if (!isCued || child.pid === undefined) return
    const cue = child.stdin!.on('error', () => {})
    void ready!().then(() => cue.write('\n'), reject).finally(() => cue.end())
  })
  if (code === 0) return
  if (code === NOT_FOUND) throw missing()
  const reason = said.trim().split('\n').pop()!.replace(/^fusermount3: /, '') || `exit code ${code}`
  if (/busy/i.test(reason)) throw fail('MOUNTPOINT_BUSY', `${path} is in use; close the programs that use it, or unmount with --lazy`)
  if (/user_allow_other/.test(reason)) throw fail('MOUNT_DENIED', 'the mount option allow_other is not enabled for users; ask the administrator to add the line user_allow_other to /etc/fuse.conf')
  if (/\/dev\/fuse.*permission denied/i.test(reason)) throw fail('MOUNT_DENIED', `${reason}; ask the administrator to give users access to /dev/fuse (mode 0666)`)
  if (/\/dev\/fuse|device not found/.test(reason)) throw fail('FUSE_MISSING', `${reason}; load the module with "modprobe fuse"`)
  // fusermount3 has checked the folder's permissions before it calls mount(2).
  if (/mount failed: Permission denied/.test(reason) && existsSync('/etc/apparmor.d/fusermount3')) {
    throw fail('MOUNT_DENIED', `${reason}, probably because AppArmor restricts where fusermount3 may mount; choose a folder below your home folder, /mnt or /media, or ask the administrator to allow ${path} in /etc/apparmor.d/local/fusermount3`)
  }
  if (/permission|not permitted|no write access|denied/i.test(reason)) throw fail('MOUNT_DENIED', `${reason}; choose a folder that you own`)
  throw fail('MOUNT_FAILED', `fusermount3: ${reason}`)
}

/**
 * Mounts a MemFs at argv[2] whose file `never` cannot be read: whoever tries holds its page, and the kernel is told that the file
 * has changed, so that a thread of this process waits for the page. Prints "mounted", then "stuck". SIGUSR2 aborts the session.
 */
import { readFileSync, readdirSync } from 'node:fs'
import { mountKernel } from '../../mount/kernel/mount.js'
import { parseMountOptions } from '../../mount/options.js'
import { MemFs } from './memfs.js'

const memfs = new MemFs()
memfs.put(1, 'never', Buffer.alloc(100))
const mount = await mountKernel({ dir: process.argv[2], operations: memfs, options: parseMountOptions('') })

function isStuck(): boolean {
  return readdirSync('/proc/self/task').some((id) =>
    /^\d+ \(.*\) D/s.test(readFileSync(`/proc/self/task/${id}/stat`, 'utf8')),
  )
}

memfs.readHook = (ino) => {
  mount.notifier.invalInode(ino, 0, 0)
  const timer = setInterval(() => {
    if (!isStuck()) return
    clearInterval(timer)
    console.log('stuck')
  }, 20)
  return new Promise(() => {})
}
process.on('SIGUSR2', () => {
  // An answer to the read would free the page.
  mount.notifier.close = () => {}
  mount.abort()
  setInterval(() => {}, 1000)
})
console.log('mounted')

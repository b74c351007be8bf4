/**
 * Mounts a MemFs at argv[2]. A read of its file `never` hangs while holding the page. This process then invalidates the
 * file, so that one of its threads blocks on that page. Prints "mounted", then "stuck". SIGUSR2 aborts the session.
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
  // A reply to the read would release the page.
  mount.notifier.close = () => {}
  mount.abort()
  setInterval(() => {}, 1000)
})
console.log('mounted')

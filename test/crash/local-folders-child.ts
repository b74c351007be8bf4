/**
 * Converts the folder /d, and dies by kill -9 before the Nth call that changes or syncs either store. Arguments: the
 * store, `makeLocal` or `shareLocal`, N, and which store commits just before the kill. Exits with 0 if N is not reached.
 */
import { Drive } from '../../lib/drive.js'

const [store, convert, count, committed] = process.argv.slice(2) as [string, 'makeLocal' | 'shareLocal', string, string]
const shared = await Drive.open(store)
const { local } = await shared.local.open()
let left = Number(count)

for (const { posix } of [shared, local]) {
  for (const method of ['make', 'rename', 'unlink', 'sync', 'syncNames'] as const) {
    const original = posix[method].bind(posix) as (...args: unknown[]) => unknown
    const counted = (...args: unknown[]): unknown => {
      if (--left > 0) return original(...args)
      const { journal } = committed === 'local' ? local : shared
      journal.commit()
      return process.kill(process.pid, 'SIGKILL')
    }
    Object.assign(posix, { [method]: counted })
  }
}
await shared[convert]('/d')
left = Infinity
await shared.close()

import type { Assert } from 'brittle'
import type { MergeFollower } from '../../lib/replica/after-merge.js'

/** For the rest of a test, these kinds of followers learn of no merge. */
export function withoutFollowers(t: Assert, ...classes: { prototype: MergeFollower }[]): void {
  for (const { prototype } of classes) {
    const methods = Object.getOwnPropertyDescriptors(prototype)
    Object.assign(prototype, { start() {}, received() {} })
    t.teardown(() => void Object.defineProperties(prototype, methods), { force: true })
  }
}

/**
 * Reports the exception of a change in the step in which it is thrown. The handlers get it only several promises later,
 * when the half-done change has been recorded for the next daemon (lib/util/before-reply.ts).
 */
import { isDfsError } from '../../lib/errors.js'
import { errnoOf } from '../errno.js'
import type { Operations } from '../operations.js'
import { Refused } from './paths.js'

const CHANGES: ReadonlySet<PropertyKey> = new Set<keyof Operations>([
  'create',
  'link',
  'mkdir',
  'mknod',
  'open',
  'removexattr',
  'rename',
  'rmdir',
  'setattr',
  'setxattr',
  'symlink',
  'unlink',
  'write',
])

export function failingAtOnce(operations: Operations, report: (error: unknown, isChange: boolean) => void): Operations {
  return new Proxy(operations, {
    get(target, name): unknown {
      const member: unknown = Reflect.get(target, name)
      if (typeof member !== 'function') return member
      return (...args: unknown[]): unknown => {
        try {
          return Reflect.apply(member, target, args)
        } catch (error) {
          if (isDfsError(error) || !CHANGES.has(name)) throw error
          report(error, true)
          throw new Refused(errnoOf(error))
        }
      }
    },
  })
}

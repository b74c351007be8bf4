/** Turns the results of lib/vfs/, which fail with an error code, into replies to the kernel, which fail with errno. */
import type { DfsErrorCode } from '../lib/errors.js'
import type { Result, Soon } from '../lib/vfs/posix.js'
import { errnoOfCode } from './errno.js'
import type { Reply } from './operations.js'

/** The reply for an operation that has no result. `done` runs first if the operation succeeded. */
export function errno(outcome: Soon<'' | DfsErrorCode>, done: () => void = () => {}): Reply<0> {
  if (typeof outcome !== 'string') return outcome.then((o) => errno(o, done))
  if (outcome !== '') return errnoOfCode(outcome)
  done()
  return 0
}

/** The reply for an operation that has a result, which `then` converts. It is a promise only if `result` is one. */
export function mapped<T, R>(result: Soon<Result<T>>, then: (value: T) => R): Reply<R> {
  if (result instanceof Promise) {
    return result.then((r) => (typeof r === 'string' ? errnoOfCode(r as DfsErrorCode) : then(r)))
  }
  return typeof result === 'string' ? errnoOfCode(result as DfsErrorCode) : then(result)
}

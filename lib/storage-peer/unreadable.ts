/** The part of the API that needs to read the drive, on a device that cannot: each call is KEY_KIND. */
import type { DriveApi } from '../api.js'
import type { Call } from '../calls/call.js'
import { DRIVE_CALLS, type MethodsWith } from '../calls/table.js'
import { DfsError, fail } from '../errors.js'

const WHY = 'this is a storage device, which holds encrypted data and cannot read it; use a device with the full key'

export function unreadable(): DfsError { return fail('KEY_KIND', WHY) }

type NotRefused = { isKeyless: true } | { ifAbsent: string } | { access: 'process' }
type Refusals = Pick<DriveApi, Exclude<MethodsWith<Call>, MethodsWith<NotRefused>>>

class Base {
  async *opendir(): AsyncGenerator<never> { throw unreadable() }
}

for (const [name, { isKeyless, ifAbsent, access }] of Object.entries<Call>(DRIVE_CALLS)) {
  if (isKeyless || ifAbsent || access === 'process' || name in Base.prototype) continue
  Reflect.set(Base.prototype, name, () => Promise.reject(unreadable()))
}

/** Refuses each call that the call table does not mark as keyless. Optional methods stay absent. */
export const Unreadable = Base as abstract new () => object as abstract new () => Refusals

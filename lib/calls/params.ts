/** Parameters that many rows of the call table share. */
import { arg } from './call.js'
import { cancellingProgress, drivePath, onProgress, optional, signal, type Args } from './fields.js'

export const followed = drivePath('followed')
export const path = arg('path', followed)
/** The path of a call that works on a symlink itself. */
export const entry = arg('path', drivePath('allowed'))
export const dir = arg('dir', optional(followed))
export const abortSignal = arg('signal', signal)
export const progress = arg('onProgress', onProgress)
export const cancelling = (message: string, mustFinish?: (args: Args) => boolean): typeof progress =>
  arg('onProgress', cancellingProgress(message, mustFinish))

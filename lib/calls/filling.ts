/** The rows of the call table for `dfs put --move`, `--update` and `dfs adopt`. They work only on this machine. */
import type { FillingApi, OfferedPart } from '../api/filling.js'
import { arg, type CallOf } from './call.js'
import { capped, count, linkTarget, listOf, packPath, payload, unpackPath, type Args, type Field } from './fields.js'

const MAX_HOLD_MS = 60_000

const part: Field<OfferedPart> = {
  pack: (given: OfferedPart) => ({ ...given, path: packPath(given.path) }),
  unpack(value, ...rest) {
    const { path, offset, length } = (value ?? {}) as Args
    return { path: unpackPath(path), offset: count.unpack(offset, ...rest), length: count.unpack(length, ...rest) }
  },
}

export const paths = arg('paths', listOf(linkTarget))

export const FILLING_CALLS = {
  offerContent: { access: 'owner', params: [arg('parts', listOf(part)), arg('data', payload)] },
  holdDownloads: { access: 'owner', params: [arg('forMs', capped(MAX_HOLD_MS))] },
  listFolderCopy: { access: 'owner', changesTree: true, params: [arg('path', linkTarget)] },
} as const satisfies { [Name in keyof FillingApi]: CallOf<FillingApi[Name]> }

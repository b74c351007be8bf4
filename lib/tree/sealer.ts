import { fail } from '../errors.js'
import type { DriveKeys } from '../keys/derive.js'
import { MAX_NAME_BYTES } from '../limits.js'
import { NameSealer } from '../seal/name.js'
import { ValueSealer } from '../seal/value.js'
import type { TreeSealer } from './tree.js'

/** A name that is too long, such as that of a journal beside a long name, is looked up as this one, which no file has. */
const NO_NAME = Buffer.from('/')

/** Names and small values under the keys of a drive. */
export function treeSealer(keys: DriveKeys): TreeSealer {
  const names = new NameSealer(keys)
  const values = new ValueSealer(keys)
  const scratch = Buffer.alloc(16)
  return {
    nameKey: (parentId, name) => names.hash(parentId, name.length > MAX_NAME_BYTES ? NO_NAME : name, scratch),
    sealName: (key, name) => {
      if (name.length > MAX_NAME_BYTES) throw fail('ENAMETOOLONG', `a name can be at most ${MAX_NAME_BYTES} bytes long`)
      return names.seal(key, name)
    },
    openName: (key, sealed) => names.open(key, sealed),
    xattrKey: (context, name) => values.hashValueName(context, name),
    sealValue: (purpose, context, plain) => values.sealValue(purpose, context, plain),
    openValue: (purpose, context, sealed) => values.openValue(purpose, context, sealed),
  }
}

/** Reduces a program's record of its working files to the part that a mere status command leaves unchanged. */
import { createHash } from 'node:crypto'
import type { StateFormat } from '../tree/whole-folder-kinds.js'

/** Two files with the same digest differ only in cached sizes and times. Undefined if the format is not understood. */
export function stateDigest(format: StateFormat, bytes: Buffer): string | undefined {
  const parts = format === 'dirstate' ? dirstateParts(bytes) : treeStateParts(bytes)
  return parts && createHash('sha256').update(JSON.stringify(parts)).digest('hex')
}

const PARENTS_BYTES = 40
const ENTRY_BYTES = 17
/** The sizes that say which parents of a merge have a file. */
const [IN_BOTH_PARENTS, IN_SECOND_PARENT] = [-1, -2]

/**
 * Version 1 of Mercurial's dirstate (mercurial/pure/parsers.py) has the two parents, and then for each file a state
 * letter, four 32-bit numbers (mode, size, mtime, length of the name), and the name with the source of a copy.
 */
function dirstateParts(bytes: Buffer): string[] | undefined {
  if (bytes.length < PARENTS_BYTES || bytes.toString('latin1', 0, 11) === 'dirstate-v2') return undefined
  const entries: string[] = []
  for (let at = PARENTS_BYTES; at < bytes.length;) {
    if (at + ENTRY_BYTES > bytes.length) return undefined
    const [state, size] = [String.fromCharCode(bytes[at]), bytes.readInt32BE(at + 5)]
    const end = at + ENTRY_BYTES + bytes.readUInt32BE(at + 13)
    if (end > bytes.length || !'narm'.includes(state)) return undefined
    const origin = size === IN_SECOND_PARENT || (size === IN_BOTH_PARENTS && state === 'r') ? size : 0
    entries.push(`${state} ${origin} ${bytes.toString('latin1', at + ENTRY_BYTES, end)}`)
    at = end
  }
  return [bytes.toString('hex', 0, PARENTS_BYTES), ...entries.sort()]
}

/** `file_states`, `watchman_clock` and `is_file_states_sorted`. The tracked files follow from the tree ids. */
const CACHED_FIELDS = [2, 4, 6]
const [VARINT, LENGTH_DELIMITED] = [0, 2]

/** Jujutsu's tree_state is the protobuf message `TreeState` (lib/src/protos/local_working_copy.proto). */
function treeStateParts(bytes: Buffer): string[] | undefined {
  const fields: string[] = []
  let at = 0
  /** NaN at the end of the bytes. */
  const varint = (): number => {
    for (let value = 0, scale = 1; at < bytes.length; scale *= 128) {
      value += (bytes[at] & 127) * scale
      if (bytes[at++] < 128) return value
    }
    return NaN
  }
  while (at < bytes.length) {
    const [start, tag, value] = [at, varint(), varint()]
    if (tag % 8 === LENGTH_DELIMITED) at += value
    else if (tag % 8 !== VARINT) return undefined
    if (Number.isNaN(value) || at > bytes.length) return undefined
    if (!CACHED_FIELDS.includes(Math.floor(tag / 8))) fields.push(bytes.toString('hex', start, at))
  }
  return fields.length > 0 ? fields : undefined
}

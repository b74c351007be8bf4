/** Reads `HEAD` from git's reftables (Documentation/technical/reftable.adoc). Names are in Latin-1. */
import type { ReadEngine } from '../file/read.js'
import type { Inode } from '../tree/inode.js'
import type { Tree } from '../tree/tree.js'
import { inodeBelow } from './directories.js'
import { MAX_CONFIG_BYTES, MAX_PACKED_REFS_BYTES } from './limits.js'
import { readText, readWhole } from './read-whole.js'

export const TABLES_LIST = 'tables.list'
const HEADER_BYTES = { 1: 24, 2: 28 } as Partial<Record<number, number>>
const BLOCK_HEADER_BYTES = 4
/** The types 0 to 2 have that many object ids. */
const SYMBOLIC = 3

interface ReftablesHost {
  readonly tree: Tree
  readonly reader: Pick<ReadEngine, 'start'>
}

/**
 * The ref that `HEAD` names in the stack of the file `list`. It is empty if `HEAD` is detached, and undefined if its
 * table has been removed. Throws EIO and EFBIG.
 */
export async function headInStack(
  { tree, reader }: ReftablesHost,
  list: Inode | undefined,
): Promise<string | undefined> {
  const folder = tree.get(list?.parent ?? 0)
  const names = (await readText(reader, list, MAX_CONFIG_BYTES)).split('\n').filter((name) => /^[^/]+\.ref$/.test(name))
  for (const name of names.reverse()) {
    const table = folder && inodeBelow(tree, folder, name)
    if (!table?.isFile) return undefined
    const head = headInTable(await readWhole(reader, table, MAX_PACKED_REFS_BYTES))
    if (head !== undefined) return head
  }
  return undefined
}

/** Undefined if the table has no `HEAD`, or is malformed. Only a few pseudorefs sort before it, so it is in the first block. */
export function headInTable(table: Buffer): string | undefined {
  const start = table.toString('latin1', 0, 4) === 'REFT' ? HEADER_BYTES[table[4]] : undefined
  if (!start || table.length < start + BLOCK_HEADER_BYTES || table.toString('latin1', start, start + 1) !== 'r')
    return undefined
  const idBytes = start > 24 && table.toString('latin1', 24, 28) === 's256' ? 32 : 20
  // The length of the first block includes the header of the file. A block ends with its restart offsets and their count.
  const length = table.readUIntBE(start + 1, 3)
  if (length < start || length > table.length) return undefined
  const end = length - 2 - 3 * table.readUInt16BE(length - 2)
  let at = start + BLOCK_HEADER_BYTES
  const varint = (): number => {
    let value = table[at] & 0x7f
    while (table[at++] & 0x80) value = (value + 1) * 128 + (table[at] & 0x7f)
    return Math.min(value, 8 * table.length)
  }
  const text = (bytes: number): string => table.toString('latin1', at, (at += bytes))
  for (let name = ''; at < end && name < 'HEAD';) {
    const [shared, suffixAndType] = [varint(), varint()]
    name = name.slice(0, shared) + text(Math.floor(suffixAndType / 8))
    const [type] = [suffixAndType % 8, varint()]
    const value = text(type === SYMBOLIC ? varint() : type * idBytes)
    if (name === 'HEAD' && at <= end) return type === SYMBOLIC ? value : ''
  }
  return undefined
}

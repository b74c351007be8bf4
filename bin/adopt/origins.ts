/**
 * Remembers which local folder each adopted folder of the drive has come from, so that two folders with the same name are
 * not mixed by accident. No removal depends on this file. Paths and names are in Latin-1.
 */
import { join } from 'node:path'
import { readNote, writeNote } from '../../lib/util/note-file.js'
import { orElse } from '../../lib/util/processes.js'

const FILE = 'adopted.json'
const RESERVED_BYTES = 4096

export interface Origin {
  path: string
  /** The name in the root of the drive. */
  name: string
  /** Whether the files may be spread over both folders. */
  isMoving: boolean
}

export function readOrigins(store: string): Origin[] {
  return orElse([], () =>
    (JSON.parse(readNote(join(store, FILE))) as Origin[]).filter(
      ({ path, name }) => typeof path === 'string' && typeof name === 'string',
    ),
  )
}

export function noteOrigin(store: string, { path, name }: Omit<Origin, 'isMoving'>, isMoving: boolean): void {
  const others = readOrigins(store).filter((origin) => origin.path !== path)
  writeNote(join(store, FILE), JSON.stringify([...others, { path, name, isMoving }]), RESERVED_BYTES)
}

/**
 * Only one backup of one device writes to a target, because pruning must know every set that is being written. The
 * newest record in `writers/` names it. That record also shows that the target is the right one, and is mounted.
 */
import { createHash } from 'node:crypto'
import type { BackupKeep } from '../api/backups.js'
import { DfsError, fail } from '../errors.js'
import type { Inventory } from './layout.js'
import type { Target } from './target.js'

const MAX_WRITER_BYTES = 4096

export interface WriterRecord {
  /** The device's public key, in hex. */
  device: string
  deviceName: string
  backupName: string
  /** The retention, for a backup that continues this one. Null: all sets. Absent in the records of release 1.0. */
  keep?: BackupKeep | null
}

/** Identifies a backup of a device: 32 hex digits. */
export function writerIdOf({ device, backupName }: WriterRecord): string {
  return createHash('sha256').update(`${device}\0${backupName}`).digest('hex').slice(0, 32)
}

export function isWriter({ writer }: Inventory, own: WriterRecord): boolean {
  return writer?.name.endsWith(writerIdOf(own)) ?? false
}

/** Undefined if the target has no writer, or its record is damaged. */
export async function readWriter(target: Target, { writer }: Inventory): Promise<WriterRecord | undefined> {
  const plain = writer && writer.bytes <= MAX_WRITER_BYTES ? await target.readRecord(writer) : undefined
  if (!plain) return undefined
  try {
    const record = JSON.parse(plain.toString()) as WriterRecord
    const isValid = [record.device, record.deviceName, record.backupName].every((field) => typeof field === 'string')
    return isValid ? record : undefined
  } catch {
    return undefined
  }
}

/** Makes `own` the writer. Throws EIO if the target does not return what was written. */
export async function becomeWriter(target: Target, inventory: Inventory, own: WriterRecord): Promise<void> {
  const record = await target.putRecord(inventory.nextWriterName(writerIdOf(own)), Buffer.from(JSON.stringify(own)))
  if (!(await target.readRecord(record)))
    throw fail('EIO', `the backup target ${target.shown} does not return the data that was written to it`)
}

/** The target answers, but has nothing of this drive. */
export class NoBackup extends DfsError {}

/** Lists the target. Throws NoBackup, with the code EIO. */
export async function listBackup(target: Target): Promise<Inventory> {
  const inventory = await target.list()
  if (inventory.writer || inventory.sets.length > 0) return inventory
  throw new NoBackup(
    'EIO',
    `${target.shown} has no backup of this drive; connect the right disk, or start a new backup there with dfs backup add`,
  )
}

/** Like `listBackup`, and throws EBUSY if `own` is not the writer. */
export async function listAsWriter(target: Target, own: WriterRecord): Promise<Inventory> {
  const inventory = await listBackup(target)
  if (isWriter(inventory, own)) return inventory
  throw fail('EBUSY', takenBy(target, await readWriter(target, inventory)))
}

export function takenBy(target: Target, other: WriterRecord | undefined): string {
  const who = other ? `the backup ${other.backupName} of the device ${other.deviceName}` : 'another backup'
  return `${who} writes to ${target.shown}; choose a different target, or replace that backup with dfs backup add --take-over`
}

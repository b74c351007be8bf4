/**
 * Passes the damage that a restore has found on to later runs, which would otherwise reuse those packs and parts. The
 * restored store remembers it, and the target gets a note for other devices, if it accepts one. Anybody could add such a
 * note, so a run reads the object before it believes a report.
 */
import { isDfsError } from '../errors.js'
import type { Journal } from '../log/journal.js'
import type { StoredObject } from '../store/backends/backend.js'
import type { Database } from '../store/index/database.js'
import { damageNoteName, isPackName, type Inventory } from './layout.js'
import { examinePack } from './pack.js'
import { PartReader } from './part-reader.js'
import type { Target } from './target.js'

export async function reportDamage(target: Target, db: Database, objects: readonly string[]): Promise<void> {
  if (objects.length === 0) return
  db.setMeta('backup_damage', objects.join('\n'))
  try {
    for (const name of objects) await target.putRecord(damageNoteName(name), Buffer.alloc(0))
  } catch (error) {
    // The target may be read-only or full.
    if (!isDfsError(error) || target.signal.aborted) throw error
  }
}

export interface VerifyOptions {
  store: { readonly db: Database; readonly journal: Pick<Journal, 'check' | 'touched'> }
  /** These objects are not read again. */
  known: ReadonlySet<string>
  /** Whether the notes on objects that are intact or gone may be deleted. */
  isPruned: boolean
}

/** Returns the reported objects that are indeed damaged, other than the known ones. Forgets the intact ones. */
export async function verifyReports(target: Target, inventory: Inventory, options: VerifyOptions): Promise<string[]> {
  const { store, known, isPruned } = options
  const own = new Set(ownReports(store.db))
  const notes = new Set(inventory.damageNotes.map(({ name }) => name))
  const found: string[] = []
  const reader = new PartReader(target, inventory)
  const isIntact = async (object: StoredObject): Promise<boolean> =>
    isPackName(object.name)
      ? (await examinePack(target, object, await target.read(object))).isIntact
      : reader.isIntact(object)
  for (const object of [...inventory.packs, ...inventory.shared]) {
    const { name } = object
    const note = damageNoteName(name)
    if (!own.has(name) && !notes.has(note)) continue
    if (!known.has(name)) {
      if (await isIntact(object)) {
        if (own.has(name)) forgetReport(store, name)
        continue
      }
      found.push(name)
    }
    notes.delete(note)
  }
  for (const note of isPruned ? notes : []) await target.remove(note)
  return found
}

/** Keeps the damage that checks have found in a backup that is being removed, because it may be added again. */
export function keepReports({ db, journal }: VerifyOptions['store'], objects: readonly string[]): void {
  if (objects.length === 0) return
  journal.check()
  db.setMeta('backup_damage', [...new Set([...ownReports(db), ...objects])].join('\n'))
  journal.touched()
}

/** The objects that this store has found to be damaged, apart from those in the plans of its backups. */
export function ownReports(db: Database): string[] {
  return db.getMeta('backup_damage')?.split('\n') ?? []
}

function forgetReport({ db, journal }: VerifyOptions['store'], object: string): void {
  journal.check()
  const others = ownReports(db).filter((name) => name !== object)
  db.setMeta('backup_damage', others.join('\n'))
  journal.touched()
}

/**
 * Passes the damage that a restore has found on to later runs, which would otherwise trust the lists of those packs. The
 * restored store remembers it, and the target gets a note for other devices, if it accepts one. Anybody could add such a
 * note, so a run reads the pack before it believes a report.
 */
import { isDfsError } from '../errors.js'
import type { Journal } from '../log/journal.js'
import type { Database } from '../store/index/database.js'
import { damageNoteName, type Inventory } from './layout.js'
import { examinePack } from './pack.js'
import type { Target } from './target.js'

export async function reportDamage(target: Target, db: Database, packs: readonly string[]): Promise<void> {
  if (packs.length === 0) return
  db.setMeta('backup_damage', packs.join('\n'))
  try {
    for (const pack of packs) await target.putRecord(damageNoteName(pack), Buffer.alloc(0))
  } catch (error) {
    // The target may be read-only or full.
    if (!isDfsError(error) || target.signal.aborted) throw error
  }
}

export interface VerifyOptions {
  store: { readonly db: Database; readonly journal: Pick<Journal, 'check' | 'touched'> }
  /** These packs are not read again. */
  known: ReadonlySet<string>
  /** Whether the notes on packs that are intact or gone may be deleted. */
  isPruned: boolean
}

/** Returns the reported packs that are indeed damaged, other than the known ones. Forgets the intact ones. */
export async function verifyReports(target: Target, inventory: Inventory, options: VerifyOptions): Promise<string[]> {
  const { store, known, isPruned } = options
  const own = new Set(ownReports(store.db))
  const notes = new Set(inventory.damageNotes.map(({ name }) => name))
  const found: string[] = []
  for (const pack of inventory.packs) {
    const note = damageNoteName(pack.name)
    if (!own.has(pack.name) && !notes.has(note)) continue
    if (!known.has(pack.name)) {
      if ((await examinePack(target, pack, await target.read(pack))).isIntact) {
        if (own.has(pack.name)) forgetReport(store, pack.name)
        continue
      }
      found.push(pack.name)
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

function forgetReport({ db, journal }: VerifyOptions['store'], pack: string): void {
  journal.check()
  const others = ownReports(db).filter((name) => name !== pack)
  db.setMeta('backup_damage', others.join('\n'))
  journal.touched()
}

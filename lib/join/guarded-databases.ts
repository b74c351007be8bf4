import type { Database } from '../store/index/database.js'
import { GuardedTable } from '../vfs/views/guarded-table.js'

/**
 * Carries the databases that keep their view without a program (lib/vfs/views/file-views.ts) into the new index. `now` maps
 * an inode of the former index. Call it after the changes of that index have been reapplied.
 */
export function keepGuarding(old: Database, db: Database, now: (ino: number) => number | undefined): void {
  const guarded = new GuardedTable(db)
  for (const ino of new GuardedTable(old).all().flatMap((was) => now(was) ?? [])) guarded.add(ino)
}

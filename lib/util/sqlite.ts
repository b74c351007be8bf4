/** Loads better-sqlite3 with the settings that dfs needs. No other module may load that package. */
import type Database from 'better-sqlite3'
import { createRequire } from 'node:module'

// better-sqlite3 reads this once, before the first connection of the process.
process.env['SQLITE_USE_URI'] = '1'

export const Sqlite = createRequire(import.meta.url)('better-sqlite3') as typeof Database
export type Sqlite = Database.Database
export type SqliteOptions = Database.Options
export type SqliteStatement = Database.Statement<unknown[], unknown>

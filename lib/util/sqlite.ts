/**
 * Loads the version of better-sqlite3 that works with the running Node. No other module may load that package.
 *
 * Version 13 ships binaries for Node-API 10, and crashes the process if Node is older (before 22.14). Version 12 is
 * compiled for each major version of Node, and aborts in the garbage collector from Node 24.19 on
 * (https://github.com/nodejs/node/issues/65446). Version 12 is therefore never a fallback for a missing version 13.
 */
import type Database from 'better-sqlite3'
import { createRequire } from 'node:module'

export const SQLITE_PACKAGE = Number(process.versions.napi) >= 10 ? 'better-sqlite3-13' : 'better-sqlite3'

// better-sqlite3 reads this once, before the first connection of the process.
process.env['SQLITE_USE_URI'] = '1'

export const Sqlite = createRequire(import.meta.url)(SQLITE_PACKAGE) as typeof Database
export type Sqlite = Database.Database
export type SqliteOptions = Database.Options
export type SqliteStatement = Database.Statement<unknown[], unknown>

// A dfs back end that stores segments in one SQLite file:
//   dfs backend set 'plugin:dfs-backend-sqlite?file=/mnt/usb/drive.db'
// docs/reference/backends.md describes what each method must guarantee.
import { readFile } from 'node:fs/promises'
import Sqlite from 'better-sqlite3'

/** `address` is the argument of `dfs backend set`, parsed as a URL. */
export async function open(address) {
  const file = address.searchParams.get('file')
  if (!file) throw new Error('no database file given; use plugin:dfs-backend-sqlite?file=PATH')
  return new SqliteBackend(file)
}

class SqliteBackend {
  #db

  constructor(file) {
    this.#db = new Sqlite(file)
    this.#db.pragma('journal_mode = WAL')
    // Make committed transactions survive a power cut.
    this.#db.pragma('synchronous = FULL')
    this.#db.exec('CREATE TABLE IF NOT EXISTS object(name TEXT PRIMARY KEY, data BLOB NOT NULL)')
  }

  async put(name, path, bytes) {
    const data = await readFile(path)
    this.#db.prepare('INSERT OR REPLACE INTO object VALUES (?, ?)').run(name, data.subarray(0, bytes))
  }

  async read(name, offset, length) {
    const data = this.#db
      .prepare('SELECT substr(data, ?, ?) FROM object WHERE name = ?')
      .pluck()
      .get(offset + 1, length, name)
    if (data?.length !== length) throw Object.assign(new Error(`${name} is missing or too short`), { fault: 'missing' })
    return data
  }

  async *list(prefix) {
    for (const row of this.#db.prepare('SELECT name, length(data) AS bytes FROM object').all())
      if (row.name.startsWith(prefix)) yield row
  }

  async remove(name) {
    this.#db.prepare('DELETE FROM object WHERE name = ?').run(name)
  }

  async close() {
    this.#db.close()
  }
}

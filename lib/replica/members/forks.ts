/** Logs whose device has written two histories, with the proof: two signed headers that cannot be of one chain. */
import type { Database } from '../../store/index/database.js'

export interface ForkProof { incarnation: Buffer; device: Buffer; one: Buffer; other: Buffer }

export class Forks {
  readonly #db: Database
  readonly #known = new Map<string, ForkProof>()

  /** Before a transaction is open. */
  constructor(db: Database) {
    this.#db = db
    db.sql.exec('CREATE TABLE IF NOT EXISTS fork(incarnation BLOB NOT NULL, device BLOB NOT NULL, one BLOB NOT NULL, other BLOB NOT NULL, PRIMARY KEY(incarnation, device)) WITHOUT ROWID')
    db.sql.exec('CREATE TABLE IF NOT EXISTS parted(incarnation BLOB PRIMARY KEY, seq INTEGER NOT NULL) WITHOUT ROWID')
    db.sql.exec('CREATE TABLE IF NOT EXISTS in_common(incarnation BLOB PRIMARY KEY, seq INTEGER NOT NULL) WITHOUT ROWID')
    for (const proof of db.sql.prepare('SELECT incarnation, device, one, other FROM fork').all() as ForkProof[]) this.#known.set(keyOf(proof), proof)
  }

  all(): ForkProof[] { return [...this.#known.values()] }

  has(log: { incarnation: Buffer; device: Buffer }): boolean { return this.#known.has(keyOf(log)) }

  /** Within the open transaction. The first proof of a log is enough. */
  add(proof: ForkProof): void {
    if (this.has(proof)) return
    const { incarnation, device, one, other } = proof
    this.#known.set(keyOf(proof), { incarnation, device, one, other })
    this.#db.sql.prepare('INSERT OR IGNORE INTO fork VALUES (?,?,?,?)').run(incarnation, device, one, other)
  }

  /** A peer has another entry `seq` of a log, the first that differs. Within the open transaction. */
  part(incarnation: Buffer, seq: number): void {
    this.#db.sql.prepare('INSERT INTO parted VALUES (?,?) ON CONFLICT(incarnation) DO UPDATE SET seq = min(seq, excluded.seq)').run(incarnation, seq)
  }

  /** The first entry that others have otherwise, of those that were found. */
  partedAt(incarnation: Buffer): number | undefined {
    return (this.#db.sql.prepare('SELECT seq FROM parted WHERE incarnation = ?').get(incarnation) as { seq: number } | undefined)?.seq
  }

  /** Notes that peers have the same log up to entry `seq`. Within the open transaction. */
  share(incarnation: Buffer, seq: number): void {
    this.#db.sql.prepare('INSERT INTO in_common VALUES (?,?) ON CONFLICT(incarnation) DO UPDATE SET seq = max(seq, excluded.seq)').run(incarnation, seq)
  }

  /** The last entry that `share` has noted; 0: none. */
  sharedUpTo(incarnation: Buffer): number {
    return (this.#db.sql.prepare('SELECT seq FROM in_common WHERE incarnation = ?').get(incarnation) as { seq: number } | undefined)?.seq ?? 0
  }

  /** Of another index of this device. */
  addAll(proofs: ForkProof[]): void { for (const proof of proofs) this.add(proof) }
}

function keyOf(log: { incarnation: Buffer; device: Buffer }): string {
  return log.incarnation.toString('latin1') + log.device.toString('latin1')
}

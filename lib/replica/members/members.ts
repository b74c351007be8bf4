/** The devices of the drive: their certificates, as this device knows them. */
import { readCertificate, type Certificate } from '../../keys/certificate.js'
import { QUORUM_NAME } from '../../order/quorum/identity.js'
import type { Database } from '../../store/index/database.js'
import { Signal } from '../../util/signal.js'

export class Members {
  readonly #db: Database
  readonly #driveId: Buffer
  readonly #touched: () => void
  readonly #known = new Map<string, { certificate: Certificate; bytes: Buffer }>()

  /** One became known; within the open transaction. */
  readonly added = new Signal<[certificate: Certificate]>()

  readonly #renamed: (device: Buffer) => string | undefined

  /** `touched`: the open transaction has changed. `renamed`: the name that a device was given after it was enrolled. */
  constructor(db: Database, driveId: Buffer, touched: () => void, renamed: (device: Buffer) => string | undefined = () => undefined) {
    this.#renamed = renamed
    this.#db = db
    this.#driveId = driveId
    this.#touched = touched
    for (const r of db.sql.prepare('SELECT certificate FROM device').all() as { certificate: Buffer }[]) {
      const certificate = readCertificate(r.certificate, driveId)
      if (certificate) this.#known.set(certificate.device.toString('latin1'), { certificate, bytes: r.certificate })
    }
  }

  get(device: Buffer): Certificate | undefined {
    const known = this.#known.get(device.toString('latin1'))
    return known && this.#asCalled(known.certificate)
  }

  #asCalled(certificate: Certificate): Certificate {
    const name = this.#renamed(certificate.device)
    return name === undefined ? certificate : { ...certificate, name }
  }

  bytesOf(device: Buffer): Buffer | undefined { return this.#known.get(device.toString('latin1'))?.bytes }

  /** Without the quorum, which is none to count on for copies, nor to wait for. */
  all(): Certificate[] { return [...this.#known.values()].map((k) => k.certificate).filter((c) => c.name !== QUORUM_NAME).map((c) => this.#asCalled(c)) }

  certificates(): Buffer[] { return [...this.#known.values()].map((k) => k.bytes) }

  /** False: not signed by the authority, or known. The first one of a device counts. */
  add(bytes: Buffer): boolean {
    const certificate = readCertificate(bytes, this.#driveId)
    if (!certificate || this.get(certificate.device)) return false
    this.#db.sql.prepare('INSERT OR REPLACE INTO device VALUES (?,?)').run(certificate.device, bytes)
    this.#known.set(certificate.device.toString('latin1'), { certificate, bytes: Buffer.from(bytes) })
    this.added.emit(certificate)
    this.#touched()
    return true
  }

  /** Whether the bytes are a certificate of this drive, known or not. */
  isValid(bytes: Buffer): boolean { return readCertificate(bytes, this.#driveId) !== undefined }

  /** The devices that may write. */
  writers(): Certificate[] { return this.all().filter((c) => c.role === 'full') }
}

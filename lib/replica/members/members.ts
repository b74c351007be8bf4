/** The devices of the drive: their certificates, as this device knows them. */
import { readCertificate, type Certificate } from '../../keys/certificate.js'
import type { Membership } from '../../membership/membership.js'
import { QUORUM_NAME } from '../../order/quorum/identity.js'
import type { Database } from '../../store/index/database.js'
import { Signal } from '../../util/signal.js'

export class Members {
  readonly #db: Database
  readonly #driveId: Buffer
  readonly #membership: Membership
  readonly #touched: () => void
  readonly #known = new Map<string, { certificate: Certificate; bytes: Buffer }>()

  readonly #verified = new Set<string>()

  /** One became known; within the open transaction. */
  readonly added = new Signal<[certificate: Certificate]>()

  readonly #renamed: (device: Buffer) => string | undefined

  /** `touched`: the open transaction has changed. `renamed`: the name that a device was given after it was enrolled. */
  constructor(db: Database, driveId: Buffer, membership: Membership, touched: () => void, renamed: (device: Buffer) => string | undefined = () => undefined) {
    this.#renamed = renamed
    this.#db = db
    this.#driveId = driveId
    this.#membership = membership
    this.#touched = touched
    for (const r of db.sql.prepare('SELECT certificate FROM device').all() as { certificate: Buffer }[]) {
      const certificate = readCertificate(r.certificate, driveId)
      if (certificate) this.#keep(certificate, r.certificate)
    }
  }

  #keep(certificate: Certificate, bytes: Buffer): void {
    this.#known.set(certificate.device.toString('latin1'), { certificate, bytes })
    this.#verified.add(bytes.toString('latin1'))
  }

  /** Undefined for a device that has been removed. */
  get(device: Buffer): Certificate | undefined {
    const certificate = this.author(device)
    return certificate && this.#membership.standing.includes(device) ? certificate : undefined
  }

  #counts({ device, name }: Certificate): boolean { return name === QUORUM_NAME || this.#membership.standing.includes(device) }

  /** Also of a removed device, whose log counts up to its removal. */
  author(device: Buffer): Certificate | undefined {
    const known = this.#known.get(device.toString('latin1'))
    return known && this.#asCalled(known.certificate)
  }

  #asCalled(certificate: Certificate): Certificate {
    const name = this.#renamed(certificate.device)
    return name === undefined ? certificate : { ...certificate, name }
  }

  bytesOf(device: Buffer): Buffer | undefined { return this.#known.get(device.toString('latin1'))?.bytes }

  /** Without the quorum, which is none to count on for copies, nor to wait for. */
  all(): Certificate[] { return [...this.#known.values()].map((k) => k.certificate).filter((c) => c.name !== QUORUM_NAME && this.#counts(c)).map((c) => this.#asCalled(c)) }

  /** Devices that could write and have been removed. */
  removedWriters(): Certificate[] { return [...this.#known.values()].map((k) => k.certificate).filter((c) => c.role === 'full' && !this.#counts(c)) }

  certificates(): Buffer[] { return [...this.#known.values()].map((k) => k.bytes) }

  /** False: not signed by the authority, known, or not what the membership records say. The first one of a device counts. */
  add(bytes: Buffer): boolean {
    if (this.#isKnown(bytes)) return false
    const certificate = readCertificate(bytes, this.#driveId)
    if (!certificate || this.author(certificate.device)) return false
    const { standing } = this.#membership
    if (certificate.name === QUORUM_NAME && [...this.#known.values()].some((k) => k.certificate.name === QUORUM_NAME)) return false
    const listed = standing.listed(certificate.device)
    if (listed ? listed.role !== certificate.role : !this.#counts(certificate) && !standing.removalOf(certificate.device)) return false
    this.#db.sql.prepare('INSERT OR REPLACE INTO device VALUES (?,?)').run(certificate.device, bytes)
    this.#keep(certificate, Buffer.from(bytes))
    this.added.emit(certificate)
    this.#touched()
    this.#membership.reconcile()
    return true
  }

  /** Whether the bytes are a certificate of this drive, known or not. */
  isValid(bytes: Buffer): boolean { return this.#isKnown(bytes) || readCertificate(bytes, this.#driveId) !== undefined }

  /** Every link begins with all certificates, and verifying each again would take long on a large drive. */
  #isKnown(bytes: Buffer): boolean { return this.#verified.has(bytes.toString('latin1')) }

  /** The devices that may write. */
  writers(): Certificate[] { return this.all().filter((c) => c.role === 'full') }
}

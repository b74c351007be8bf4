/** The TLS certificate of a server: one that dfs generates for this store, or files that the user names. */
import { KeyObject, randomBytes, webcrypto, X509Certificate } from 'node:crypto'
import { existsSync, readFileSync, statSync } from 'node:fs'
import { isIP } from 'node:net'
import { hostname } from 'node:os'
import { join } from 'node:path'
import { createSecureContext } from 'node:tls'
import type { TlsSettings } from '../client/http-request.js'
import { fail } from '../errors.js'
import { ownAddresses } from '../swarm/net/address.js'
import type { AccessFile } from './access-file.js'
import { decodeText, isMisread } from '../util/text.js'
import { outsideOwnMounts, readLocalFile } from '../util/own-mounts.js'
import { writeFileSync } from '../util/store-fs.js'

/** Written to the store, for clients such as `curl --cacert`. */
export const CERTIFICATE_FILE = 'tls-cert.pem'
const DAY_MS = 86_400_000
/** Apple's systems refuse a certificate that is valid for more than 825 days. */
const VALID_MS = 800 * DAY_MS
const RENEW_BEFORE_MS = 30 * DAY_MS
const RETRY_MS = 3_600_000
const ALGORITHM = { name: 'ECDSA', namedCurve: 'P-256', hash: 'SHA-256' }

export interface Pem {
  cert: string
  key: string
}

export class Certificate {
  #pem: Pem
  readonly #files: Pem | undefined
  #stamp: string | undefined
  /** Only for the store's own certificate. */
  #current: (() => Promise<Pem>) | undefined
  #renewAtMs: number | undefined

  private constructor(pem: Pem, files?: Pem, stamp?: string) {
    this.#pem = pem
    this.#files = files
    this.#stamp = stamp
  }

  /** `names` are the server's host names. Throws USAGE if the files cannot be used. */
  static async open(settings: TlsSettings, access: AccessFile, names: Iterable<string>): Promise<Certificate> {
    if (settings === 'own') {
      const all = [...names]
      const current = (): Promise<Pem> => inTurn(() => ownCertificate(access, all))
      const certificate = new Certificate(await current())
      certificate.#current = current
      return certificate
    }
    const stamp = stampOf(settings)
    return new Certificate(readPem(settings), settings, stamp)
  }

  get pem(): Pem {
    return this.#pem
  }

  /** SHA-256 of the certificate, as browsers show it. */
  get fingerprint(): string {
    return new X509Certificate(this.#pem.cert).fingerprint256
  }

  /**
   * Rereads the files if they have changed, and returns whether they have. Throws USAGE, once for each change, if they
   * cannot be used.
   */
  reload(): boolean {
    const stamp = this.#files && stampOf(this.#files)
    if (stamp === this.#stamp) return false
    this.#stamp = stamp
    this.#pem = readPem(this.#files!)
    return true
  }

  /** Replaces the store's own certificate if it is about to expire, and returns whether it has. */
  async renew(): Promise<boolean> {
    if (!this.#current || Date.now() < (this.#renewAtMs ??= renewalTime(new X509Certificate(this.#pem.cert))))
      return false
    this.#renewAtMs = Date.now() + RETRY_MS
    this.#pem = await this.#current()
    this.#renewAtMs = undefined
    return true
  }
}

let lastTurn: Promise<unknown> = Promise.resolve()

/** The servers of a store must not each generate a certificate of their own. */
function inTurn<T>(work: () => Promise<T>): Promise<T> {
  const turn = lastTurn.then(work)
  lastTurn = turn.catch(() => {})
  return turn
}

function renewalTime(certificate: X509Certificate): number {
  return Date.parse(certificate.validTo) - RENEW_BEFORE_MS
}

function stampOf({ cert, key }: Pem): string {
  return [cert, key]
    .map((path) => {
      try {
        const { ctimeMs, ino, size } = statSync(outsideOwnMounts(path))
        return `${ctimeMs} ${ino} ${size}`
      } catch {
        return ''
      }
    })
    .join()
}

/** The text around the blocks of a PEM file is commentary, and may be in any encoding. */
function pemIn(path: string): string {
  const text = decodeText(readLocalFile(path))
  if (isMisread(text) && !text.includes('-----BEGIN ')) throw new Error(`${path} is not UTF-8 text`)
  return text
}

function readPem(files: Pem): Pem {
  try {
    const pem = { cert: pemIn(files.cert), key: pemIn(files.key) }
    createSecureContext(pem)
    // An empty file passes the check above.
    new X509Certificate(pem.cert)
    if (!pem.key.includes('PRIVATE KEY')) throw new Error('no private key found')
    return pem
  } catch (error) {
    const why = (error as Error).message
    throw fail(
      'USAGE',
      `${files.cert} and ${files.key} cannot be used for TLS (${why}); provide a certificate and its unencrypted private key, both in PEM format`,
      error,
    )
  }
}

/**
 * The store keeps its certificate, because clients pin it. It is replaced only for a new name, or before it expires.
 */
async function ownCertificate(access: AccessFile, given: Iterable<string>): Promise<Pem> {
  const names = [...given].map((name) => name.replace(/^\[|\]$/g, ''))
  const known = access.read().certificate
  const old = known && new X509Certificate(known.cert)
  const isCovered = (name: string): boolean => (isIP(name) ? old?.checkIP(name) : old?.checkHost(name)) !== undefined
  const isGood = old && Date.now() < renewalTime(old) && names.every(isCovered)
  const pem = isGood
    ? known
    : await selfSigned([...names, ...namesIn(old), hostname(), `${hostname()}.local`, ...ownAddresses('::')])
  if (!isGood)
    access.update((records) => {
      records.certificate = pem
    })
  // A server must also start on a full disk.
  const copy = join(access.store, CERTIFICATE_FILE)
  if (!existsSync(copy) || readFileSync(copy, 'utf8') !== pem.cert) writeFileSync(copy, pem.cert)
  return pem
}

function namesIn(certificate: X509Certificate | undefined): string[] {
  return certificate?.subjectAltName?.split(', ').map((entry) => entry.replace(/^(DNS|IP Address):/, '')) ?? []
}

async function selfSigned(names: string[]): Promise<Pem> {
  // Imported lazily, because they are slow to load. The second module needs the first.
  await import('reflect-metadata')
  const x509 = await import('@peculiar/x509')
  const keys = await webcrypto.subtle.generateKey(ALGORITHM, true, ['sign', 'verify'])
  const alternatives = [...new Set(names)].map((value) => ({
    type: isIP(value) ? ('ip' as const) : ('dns' as const),
    value,
  }))
  const certificate = await x509.X509CertificateGenerator.createSelfSigned({
    serialNumber: `01${randomBytes(15).toString('hex')}`,
    name: `CN=dfs ${randomBytes(4).toString('hex')}`,
    notBefore: new Date(Date.now() - DAY_MS),
    notAfter: new Date(Date.now() + VALID_MS),
    signingAlgorithm: ALGORITHM,
    keys,
    extensions: [
      // Not a certificate authority, so a client that trusts it trusts only this server.
      new x509.BasicConstraintsExtension(false, undefined, true),
      new x509.ExtendedKeyUsageExtension([x509.ExtendedKeyUsage.serverAuth]),
      new x509.SubjectAlternativeNameExtension(alternatives),
    ],
  })
  const key = KeyObject.from(keys.privateKey).export({ type: 'pkcs8', format: 'pem' }).toString()
  return { cert: `${certificate.toString('pem')}\n`, key }
}

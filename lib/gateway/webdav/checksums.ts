/** Checks the body of a PUT against the checksums in its headers. */
import { createHash, type Hash } from 'node:crypto'
import type { IncomingHttpHeaders } from 'node:http'
import { digestIn } from '../incoming.js'
import { DavError } from './call.js'

/** The form of ownCloud and Nextcloud, which rclone sends. */
const OC_CHECKSUM = /^(md5|sha1|sha256|sha3-256):([0-9a-f]+)$/i

export class Checksums {
  readonly #expected: { header: string; hash: Hash; hex: string }[] = []

  /** Refuses a checksum that it cannot check. */
  constructor(headers: IncomingHttpHeaders) {
    const expect = (header: string, algorithm: string, hex: string): void => {
      this.#expected.push({ header, hash: createHash(algorithm.toLowerCase()), hex: hex.toLowerCase() })
    }
    const [md5, ownCloud, sha256] = [headers['content-md5'], headers['oc-checksum'], digestIn(headers)]
    if (sha256 !== undefined) expect('Repr-Digest', 'sha256', sha256)
    if (md5 !== undefined) expect('Content-MD5', 'md5', Buffer.from(String(md5), 'base64').toString('hex'))
    for (const one of String(ownCloud ?? '')
      .split(/[\s,]+/)
      .filter(Boolean)) {
      const found = OC_CHECKSUM.exec(one)
      if (!found) throw new DavError(400, 'OC-Checksum must be MD5:HEX, SHA1:HEX, SHA256:HEX or SHA3-256:HEX')
      expect('OC-Checksum', found[1], found[2])
    }
  }

  update(block: Buffer): void {
    for (const { hash } of this.#expected) hash.update(block)
  }

  /** Call it once, after the last block. */
  check(): void {
    const wrong = this.#expected.find(({ hash, hex }) => hash.digest('hex') !== hex)
    if (wrong) throw new DavError(400, `the content does not match ${wrong.header}; send it again`)
  }
}

/**
 * The file `access` of a store: tokens, links and the TLS key, sealed with a key of the drive. Commands change it with
 * or without a daemon, and a daemon sees each change at its next request.
 */
import { createHmac } from 'node:crypto'
import { readFileSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { fail, isDfsError } from '../errors.js'
import { PLAIN_ACCESS_FILES, readPlainAccess } from '../migrations/plain-access.js'
import { openRandom, sealRandom } from '../seal/random-nonce.js'
import { withFileLockSync } from '../util/file-lock.js'
import { fsyncPath } from '../util/fsync-path.js'
import type { AccessRecords, Share, TokenRecord } from './access-records.js'
import { renameSync, rmSync, writeFileSync } from '../util/store-fs.js'

const FILE = 'access'
const VERSION = 1
const LABEL = Buffer.from('dfs access file')
/** A lock on this file serializes writers. */
const LOCK = 'access-lock.db'
const ADVICE = 'delete the file, then create your tokens and share links again'

export class AccessFile {
  readonly store: string
  readonly #key: Buffer
  #records: AccessRecords = { tokens: [], shares: [] }
  #stamp: string | undefined

  /** `key` is `DriveKeys.accessKey`. */
  constructor(store: string, key: Buffer) {
    this.store = store
    this.#key = key
  }

  /** The caller must not change the result. Throws STORE_DAMAGED or STORE_NEWER. */
  read(): AccessRecords {
    const stamp = this.#stampOf(FILE)
    if (stamp === this.#stamp) return this.#records
    this.#records = this.#load()
    this.#stamp = stamp
    return this.#records
  }

  /** Applies `change` to the current records, and saves them durably. Nothing is saved if it throws. */
  update<T>(change: (records: AccessRecords) => T): T {
    this.#stamp = undefined
    return withFileLockSync(join(this.store, LOCK), () => {
      const records = this.#load()
      const result = change(records)
      this.#save(records)
      this.#stamp = undefined
      return result
    })
  }

  /** A key for another file of the servers. */
  subkey(purpose: string): Buffer {
    return createHmac('sha256', this.#key).update(`dfs ${purpose}`).digest()
  }

  /** Seals the plain files of release 2c43fe2, if there are any. */
  migrate(): void {
    if (PLAIN_ACCESS_FILES.some((name) => this.#stampOf(name) !== '')) this.update(() => {})
  }

  #load(): AccessRecords {
    // Plain files beside a sealed one are left over from the migration, or were planted.
    return this.#loadSealed() ?? readPlainAccess<TokenRecord, Share>((name, parse) => this.#parse(name, parse))
  }

  #loadSealed(): AccessRecords | undefined {
    return this.#parse(FILE, (bytes) => {
      if (bytes[0] > VERSION)
        throw fail(
          'STORE_NEWER',
          `the file ${FILE} in the store was written by a newer version of dfs; upgrade dfs on this device`,
        )
      return JSON.parse(
        openRandom(this.#key, bytes.subarray(1), Buffer.concat([LABEL, bytes.subarray(0, 1)])).toString(),
      ) as AccessRecords
    })
  }

  #parse<T>(name: string, parse: (bytes: Buffer) => T): T | undefined {
    try {
      return parse(readFileSync(join(this.store, name)))
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === 'ENOENT') return undefined
      if (isDfsError(error)) throw error
      throw fail('STORE_DAMAGED', `cannot read the file ${name} in the store; ${ADVICE}`, error)
    }
  }

  #save(records: AccessRecords): void {
    const version = Buffer.of(VERSION)
    const sealed = sealRandom(this.#key, Buffer.from(JSON.stringify(records)), Buffer.concat([LABEL, version]))
    this.#replace(FILE, Buffer.concat([version, sealed]))
    for (const name of PLAIN_ACCESS_FILES) {
      if (this.#stampOf(name) === '') continue
      for (const file of [name, `${name}.new`]) rmSync(join(this.store, file), { force: true })
      // If the plain file came back after a power cut, so would tokens that have been revoked since.
      fsyncPath(this.store)
    }
  }

  #replace(name: string, bytes: Buffer): void {
    const path = join(this.store, name)
    writeFileSync(`${path}.new`, bytes, { mode: 0o600 })
    fsyncPath(`${path}.new`)
    renameSync(`${path}.new`, path)
    fsyncPath(this.store)
  }

  /** A value that changes whenever the file is replaced. Empty if the file does not exist. */
  #stampOf(name: string): string {
    const stats = statSync(join(this.store, name), { throwIfNoEntry: false })
    return stats ? `${stats.ctimeMs} ${stats.ino} ${stats.size}` : ''
  }
}

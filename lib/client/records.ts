/**
 * The record file system of a drive with a chain, with the calls and errors of the consensus file system. Programs
 * import it as 'dfs/records'. They need no drive of their own, only the address of any node.
 *
 * A call that makes a change returns once enough blocks follow the block that contains the change.
 */
import type { DriveApi, RecordAnswer, RecordRequest } from '../api.js'
import { isDfsError } from '../errors.js'
import { MAX_RECORD_NAME_BYTES, RECORD_BYTES } from '../limits.js'
import { Client } from './client.js'

export { MAX_RECORD_NAME_BYTES, RECORD_BYTES }

/** The node cannot be reached any more. */
export class DisconnectedError extends Error {
  override readonly name = 'DisconnectedError'
  constructor(
    readonly minerAddr: string,
    cause?: unknown,
  ) {
    super(`RFS: Disconnected from the miner [${minerAddr}]`, { cause })
  }
}

/** The name is empty, or has more than 64 bytes. */
export class BadFilenameError extends Error {
  override readonly name = 'BadFilenameError'
  constructor(readonly fname: string) {
    super(`RFS: Filename [${fname}] has the wrong length`)
  }
}

export class FileDoesNotExistError extends Error {
  override readonly name = 'FileDoesNotExistError'
  constructor(readonly fname: string) {
    super(`RFS: Cannot open file [${fname}], it does not exist`)
  }
}

export class FileExistsError extends Error {
  override readonly name = 'FileExistsError'
  constructor(readonly fname: string) {
    super(`RFS: Cannot create file with filename [${fname}], it already exists`)
  }
}

/** The file already has 65,535 records. */
export class FileMaxLenReachedError extends Error {
  override readonly name = 'FileMaxLenReachedError'
  constructor(readonly fname: string) {
    super(`RFS: File [${fname}] has reached its maximum length`)
  }
}

/** `token`: from `dfs token create`. It is required with the URL of a node. */
export interface InitializeOptions {
  token?: string
  /** The fingerprint of the node's certificate, if that is self-signed. */
  fingerprint?: string
}

/**
 * Connects to a node. `localAddr`: the local IP address to connect from, or '' for any. `minerAddr`: the node's URL,
 * such as http://localhost:4000. Throws DisconnectedError, or EACCES for a bad token.
 */
export async function Initialize(
  localAddr: string,
  minerAddr: string,
  { token, fingerprint }: InitializeOptions = {},
): Promise<RFS> {
  try {
    return new RFS(
      await Client.connectNode({
        url: minerAddr,
        ...(token !== undefined && { token }),
        ...(fingerprint !== undefined && { fingerprint }),
        ...(localAddr !== '' && { localAddress: localAddr }),
      }),
      minerAddr,
    )
  } catch (e) {
    throw isOwn(e) ? e : new DisconnectedError(minerAddr, e)
  }
}

const OWN = new Set(['EEXIST', 'ENOENT', 'EFBIG', 'EINVAL', 'USAGE', 'EROFS', 'EACCES', 'KEY_KIND'])

/** Whether an error is about the request, such as a bad token, and not about the connection or the node. */
function isOwn(e: unknown): boolean {
  return isDfsError(e) && OWN.has(e.code)
}

export class RFS {
  readonly #drive: DriveApi
  readonly #address: string

  constructor(drive: DriveApi, address: string) {
    this.#drive = drive
    this.#address = address
  }

  /** Throws DisconnectedError, FileExistsError or BadFilenameError. */
  async CreateFile(fname: string): Promise<void> {
    const bytes = Buffer.byteLength(fname)
    if (bytes === 0 || bytes > MAX_RECORD_NAME_BYTES) throw new BadFilenameError(fname)
    await this.#ask({ call: 'create', name: fname }, fname)
  }

  /** Throws DisconnectedError. */
  async ListFiles(): Promise<string[]> {
    return (await this.#ask({ call: 'list' }, '')).names!
  }

  /** Throws DisconnectedError or FileDoesNotExistError. */
  async TotalRecs(fname: string): Promise<number> {
    return (await this.#ask({ call: 'count', name: fname }, fname)).number!
  }

  /**
   * Returns a record of 512 bytes, and waits for it if it does not exist yet. Throws DisconnectedError or
   * FileDoesNotExistError.
   */
  async ReadRec(fname: string, recordNum: number): Promise<Buffer> {
    return Buffer.from((await this.#ask({ call: 'read', name: fname, number: recordNum }, fname)).data!, 'base64')
  }

  /**
   * Returns the new record's number. `record` has at most 512 bytes, and is padded with zeros. Throws
   * DisconnectedError, FileDoesNotExistError or FileMaxLenReachedError.
   */
  async AppendRec(fname: string, record: Uint8Array): Promise<number> {
    return (await this.#ask({ call: 'append', name: fname, data: Buffer.from(record).toString('base64') }, fname))
      .number!
  }

  /** Throws DisconnectedError or FileDoesNotExistError. */
  async DeleteFile(fname: string): Promise<void> {
    await this.#ask({ call: 'delete', name: fname }, fname)
  }

  close(): Promise<void> {
    return this.#drive.close()
  }

  async #ask(request: RecordRequest, fname: string): Promise<RecordAnswer> {
    try {
      return await this.#drive.record!(request)
    } catch (e) {
      if (isDfsError(e, 'EEXIST')) throw new FileExistsError(fname)
      if (isDfsError(e, 'ENOENT')) throw new FileDoesNotExistError(fname)
      if (isDfsError(e, 'EFBIG')) throw new FileMaxLenReachedError(fname)
      throw isOwn(e) ? e : new DisconnectedError(this.#address, e)
    }
  }
}

/** The waits for an upload's copies, before its client is told that it is stored. */
import { ServerResponse } from 'node:http'
import type { DriveApi } from '../api.js'
import { Drive } from '../drive.js'
import { UploadCopies } from '../placement/upload-copies.js'
import { whileConnected } from './cancellation.js'
import { lstatIfAny } from './locate.js'
import { unlessMajorityIsLost } from './lost-majority.js'
import type { NewFile, Placed } from './new-file.js'
import { settle } from './settle.js'
import { checkWritable } from './writable.js'

type Client = ServerResponse | AbortSignal

export class Confirmation {
  readonly #drive: DriveApi
  /** Undefined if uploads wait for no other device. */
  readonly #copies: UploadCopies | undefined

  /**
   * Create it before the content is received, with the whole drive. Throws as `checkWritable`, and EAGAIN if too few
   * devices are connected for the copies that the drive demands.
   */
  constructor(drive: DriveApi) {
    this.#drive = drive
    checkWritable(drive)
    this.#copies = drive instanceof Drive ? UploadCopies.begin(drive) : undefined
  }

  /**
   * Call it before a complete upload gets its name. Waits for the copies of its content, and throws EAGAIN if they are not
   * made. A client that found the file after that error would take it for stored, and might delete its own.
   */
  async waitForContent(file: NewFile, client?: Client): Promise<void> {
    if (this.#copies?.hasPeers) await this.#waitForCopies([await file.offer()], client)
  }

  /**
   * Waits until the files are durable on this device, and on as many others as `upload-copies` asks for. Throws EAGAIN if
   * these do not take them, and KEY_KIND if this device was removed meanwhile. The files then stay in the drive.
   */
  async wait(files: readonly Placed[], client?: Client): Promise<void> {
    const drive = this.#drive
    if (this.#copies) {
      const inos = new Set(files.map(({ stats }) => stats.ino))
      // If another upload has replaced a file, the name is safe only once that one is.
      for (const { path } of files) inos.add((await lstatIfAny(drive, path))?.ino ?? 0)
      await this.#waitForCopies(inos, client)
    }
    await unlessMajorityIsLost(drive, settle(drive))
    if (drive instanceof Drive) drive.membership.refuseIfRemoved('pass this upload on')
  }

  #waitForCopies(inos: Iterable<number>, client: Client | undefined): Promise<void> {
    const wait = (signal?: AbortSignal): Promise<void> => this.#copies!.wait(inos, signal)
    return client instanceof ServerResponse ? whileConnected(client, wait) : wait(client)
  }
}

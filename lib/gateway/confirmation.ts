/** The waits for the copies of a change, before its client is told that it is stored. Every gateway goes through here. */
import { ServerResponse } from 'node:http'
import type { DriveApi, Stats } from '../api.js'
import { Drive } from '../drive.js'
import { ifThere } from '../errors.js'
import { UploadCopies } from '../placement/upload-copies.js'
import type { Inode } from '../tree/inode.js'
import { parentOf } from './address.js'
import { whileConnected } from './cancellation.js'
import { lstatIfAny } from './locate.js'
import { unlessMajorityIsLost } from './lost-majority.js'
import type { NewFile, Placed } from './new-file.js'
import { checkWritable } from './writable.js'

type Client = ServerResponse | AbortSignal

export class Confirmation {
  readonly #drive: DriveApi
  /** Undefined if uploads wait for no other device. */
  readonly #copies: UploadCopies | undefined

  /**
   * Create it before anything is received or changed, with the whole drive. Throws as `checkWritable`, and EAGAIN if too few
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
    if (this.#copies?.hasPeers) await this.waitForTemporary(await file.offer(), client)
  }

  /** The same for a flushed file or folder that has a temporary name. */
  async waitForTemporary(ino: number, client?: Client): Promise<void> {
    const copies = this.#copies
    if (copies?.hasPeers) await serving(client, (signal) => copies.waitForContent([ino], signal))
  }

  /**
   * Waits until these files and all changes of names and attributes are durable on this device, visible on its mounts, and
   * on as many other devices as `upload-copies` asks for. Throws EAGAIN if those do not take them, and KEY_KIND if this
   * device was removed meanwhile. The changes then stay in the drive.
   */
  async wait(files: readonly Placed[], client?: Client): Promise<void> {
    const drive = this.#drive
    const copies = this.#copies
    const waitForAll = async (signal?: AbortSignal): Promise<void> => {
      if (copies) {
        const inos = new Set(files.map(({ stats }) => stats.ino))
        // If another upload has replaced a file, the name is safe only once that one is.
        for (const { path } of files) inos.add((await lstatIfAny(drive, path))?.ino ?? 0)
        await copies.wait(inos, signal)
      }
      await (drive.syncNames ? drive.syncNames() : drive.sync())
      await drive.told?.()
    }
    await unlessMajorityIsLost(drive, copies ? serving(client, waitForAll) : waitForAll())
    if (drive instanceof Drive) drive.membership.refuseIfRemoved('pass this change on')
  }

  /** As `wait`, after a change without new content. */
  waitForNames(client?: Client): Promise<void> {
    return this.wait([], client)
  }

  /** As `wait`, after a move. Its content may have had a single copy, and may have replaced a confirmed file. */
  async waitForMove(from: Buffer, to: Buffer, client?: Client): Promise<void> {
    await this.waitForMoved(from, to, client)
    await this.waitForNames(client)
  }

  /** The part of `waitForMove` that waits for the content. */
  async waitForMoved(from: Buffer, to: Buffer, client?: Client): Promise<void> {
    const drive = this.#drive
    const copies = this.#copies
    if (copies && drive instanceof Drive) {
      const inodeOf = (stats: Stats | undefined): Inode | undefined => stats && drive.tree.get(stats.ino)
      const moved = inodeOf(await lstatIfAny(drive, to))
      const formerFolder = inodeOf(await ifThere(drive.stat(parentOf(from))))
      if (moved && copies.needsCopies(moved, formerFolder))
        await serving(client, (signal) => copies.waitForContent([moved.ino], signal))
    }
  }
}

function serving(client: Client | undefined, wait: (signal?: AbortSignal) => Promise<void>): Promise<void> {
  return client instanceof ServerResponse ? whileConnected(client, wait) : wait(client)
}

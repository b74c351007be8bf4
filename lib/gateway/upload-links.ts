/**
 * Receives files through upload links. A visitor learns nothing about the folder: the response is the same whether or
 * not the name was taken, and so are the possible errors.
 */
import type { DriveApi } from '../api.js'
import { join } from '../transfer/host.js'
import { receive } from './incoming.js'
import type { NewFile, Placed } from './new-file.js'
import { LinkError, MIN_UPLOAD_BYTES, type Share, type Shares } from './shares.js'
import { scopedTo } from './scoped-drive.js'
import { checkOrdinaryName, placeAsStranger, refuseGitDirectory } from './strangers-files.js'

export interface LinkUpload {
  /** Returns the link as it is now. Throws if it has ended. */
  find(): Share
  drive: DriveApi
  folder: Buffer
  name: Buffer
  /** The length of `content`, which the HTTP parser enforces. */
  size: number
  content: AsyncIterable<Buffer>
  /** SHA-256, hex. */
  expected: string | undefined
  mtimeMs: number | undefined
  /** Called when the file is complete. It may throw. */
  beforeNaming: (file: NewFile) => Promise<void>
}

export class UploadLinks {
  readonly #shares: Shares
  /** By secret: the bytes of the uploads in progress. */
  readonly #reserved = new Map<string, number>()

  constructor(shares: Shares) {
    this.#shares = shares
  }

  /** How much more a link accepts. */
  leftBytes({ secret, upload }: Share): number {
    return Math.max(0, upload!.limitBytes - upload!.usedBytes - (this.#reserved.get(secret) ?? 0))
  }

  /** Throws EINVAL for an unacceptable name, EACCES in a git directory, and EFBIG if the file exceeds the limit of the link. */
  async receive(upload: LinkUpload): Promise<Placed> {
    const { find, drive, folder, name, size, content, expected, mtimeMs, beforeNaming } = upload
    checkOrdinaryName(name)
    await refuseGitDirectory(drive, folder)
    const share = find()
    let heldBytes = Math.max(size, MIN_UPLOAD_BYTES)
    if (heldBytes > this.leftBytes(share))
      throw new LinkError('EFBIG', 'the file exceeds the space that is left for this link; ask its owner for a new one')
    this.#reserve(share, heldBytes)
    try {
      return await receive(scopedTo(drive, { folder }), join(folder, name), content, expected, async (file) => {
        if (mtimeMs !== undefined) await file.setMtime(mtimeMs)
        await beforeNaming(file)
        // Charge first, so that a crash cannot let the files exceed the limit.
        this.#shares.charge(find(), heldBytes)
        this.#reserve(share, -heldBytes)
        heldBytes = 0
        return placeAsStranger(drive, file)
      })
    } finally {
      this.#reserve(share, -heldBytes)
    }
  }

  #reserve({ secret }: Share, bytes: number): void {
    const total = (this.#reserved.get(secret) ?? 0) + bytes
    if (total === 0) this.#reserved.delete(secret)
    else this.#reserved.set(secret, total)
  }
}

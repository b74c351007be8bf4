/**
 * Receives files through upload links. A visitor learns nothing about the folder: the response is the same whether or
 * not the name was taken, and so are the possible errors.
 */
import { randomBytes } from 'node:crypto'
import type { DriveApi } from '../api.js'
import { isDfsError } from '../errors.js'
import { join } from '../transfer/host.js'
import { receive } from './incoming.js'
import type { NewFile, Placed } from './new-file.js'
import { LinkError, MIN_UPLOAD_BYTES, type Share, type Shares } from './shares.js'
import { numbered } from './upload.js'

/** Leaves room for a suffix. Otherwise, a name that is too long with one would reveal that it is taken. */
const MAX_NAME_BYTES = 230
/** After this many numbered variants of a name, the suffix is random. */
const NUMBERED_TRIES = 20

export interface LinkUpload {
  /** Returns the link as it is now. Throws if it has ended. */
  find(): Share
  /** The drive, confined to `folder`. */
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

  /** Throws EINVAL for an unacceptable name, and EFBIG if the file exceeds the limit of the link. */
  async receive(upload: LinkUpload): Promise<Placed> {
    const { find, drive, folder, name, size, content, expected, mtimeMs, beforeNaming } = upload
    checkName(name)
    const share = find()
    let heldBytes = Math.max(size, MIN_UPLOAD_BYTES)
    if (heldBytes > this.leftBytes(share))
      throw new LinkError('EFBIG', 'the file exceeds the space that is left for this link; ask its owner for a new one')
    this.#reserve(share, heldBytes)
    try {
      return await receive(drive, join(folder, name), content, expected, async (file) => {
        if (mtimeMs !== undefined) await file.setMtime(mtimeMs)
        await beforeNaming(file)
        // Charge first, so that a crash cannot let the files exceed the limit.
        this.#shares.charge(find(), heldBytes)
        this.#reserve(share, -heldBytes)
        heldBytes = 0
        return placeUnderFreeName(file)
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

/** Hidden files are refused, because programs run or trust many of them without asking. */
function checkName(name: Buffer): void {
  if (name.length === 0 || name.length > MAX_NAME_BYTES || /^\.|[/\p{Cc}]/u.test(name.toString()))
    throw new LinkError(
      'EINVAL',
      `a file name must have 1 to ${MAX_NAME_BYTES} bytes, no slash or control character, and no dot at its start`,
    )
}

async function placeUnderFreeName(file: NewFile): Promise<Placed> {
  const wanted = file.path
  for (let n = 0; ; n++) {
    const path = n === 0 ? wanted : numbered(wanted, n <= NUMBERED_TRIES ? n : randomBytes(6).toString('hex'))
    try {
      return await file.place('create', undefined, { at: path })
    } catch (error) {
      if (!isDfsError(error, 'EEXIST')) throw error
    }
  }
}

/**
 * Resumable uploads: the store that @tus/server writes to.
 *
 * Received data is kept in FOLDER of the drive, in a file named after the upload's id, until it is complete and is
 * cloned to its destination. Next to it, ID.json records the client's request. The offset is the length of the file, so after the
 * daemon has stopped or was killed, an upload resumes from the data that survived.
 *
 *   receiving  `offset` bytes are in the file
 *   stored     the file has its name; remembered so that a client that missed the last answer can ask again
 *   confirmed  it also has its copies; only now may a client learn that the upload is complete
 */
import { DataStore, Upload } from '@tus/server'
import { createHash, type Hash } from 'node:crypto'
import type { Readable } from 'node:stream'
import type { DriveApi } from '../api.js'
import { readFile, writeFile } from '../client/whole-file.js'
import { fail, ifThere, isDfsError } from '../errors.js'
import { contentOf } from '../transfer/content.js'
import { bodyBlocks, bodyParts } from './body.js'
import { whenThereIsRoom } from './cache-room.js'
import { Confirmation } from './confirmation.js'
import { checkDigest, type Received } from './incoming.js'
import { writtenAt } from './locate.js'
import { withNewFile, type Placed } from './new-file.js'
import { scopedTo } from './scoped-drive.js'
import { followTrail } from './trail.js'
import { FOLDER, inUploadFolder, pruneUploadFolder } from './upload-folder.js'
import { placeFreely } from './upload.js'

export interface Wish {
  /** The destination. */
  path: Buffer
  /** Finds the destination's folder if that is renamed (trail.ts). */
  trail: string[]
  /** The folder to which its client is confined. */
  scope: string
  /** Whether to replace an existing file. */
  replace: boolean
  /** SHA-256 of the content, hex; undefined: not checked. */
  expected: string | undefined
}

export type Stored = Placed & Received

/** The contents of ID.json. */
interface Note {
  pathBase64: string
  trail?: string[]
  scope: string
  replace: boolean
  expected?: string
  metadata?: Record<string, string | null>
  size?: number
}

interface Entry {
  wish: Wish
  metadata: Upload['metadata']
  size: number | undefined
  offset: number
  /** The running hash of the received data. If undefined, it has to be recomputed from the file. */
  hash: Hash | undefined
  /** When data last arrived. */
  touchedMs: number
  /** A write is in progress, so `offset` may lag behind the file. */
  isWriting?: boolean
  storing?: Promise<Stored>
  stored?: Stored
  isConfirmed?: boolean
  /** Begun with the last request that brought data. */
  confirmation?: Confirmation
}

const ID = /^[0-9a-f-]{36}$/
const MAX_UPLOADS = 1000

export class DriveUploads extends DataStore {
  override extensions = ['creation', 'creation-with-upload', 'creation-defer-length', 'termination', 'expiration']
  readonly #drive: () => DriveApi
  readonly #expiryMs: number
  readonly #wishes = new Map<string, Wish>()
  /** The uploads that have been accessed since the server started. */
  readonly #entries = new Map<string, Entry>()

  /** `expiryMs`: how long an upload may be idle. */
  constructor(drive: () => DriveApi, expiryMs: number) {
    super()
    this.#drive = drive
    this.#expiryMs = expiryMs
  }

  /** Registers an upload that is about to be created. Throws EBUSY if there are too many. */
  async expect(id: string, wish: Wish): Promise<void> {
    if ((await this.#kept()).size + this.#wishes.size >= MAX_UPLOADS) {
      throw fail(
        'EBUSY',
        `too many unfinished uploads (the limit is ${MAX_UPLOADS}); finish or cancel some, or try again later`,
      )
    }
    this.#wishes.set(id, wish)
  }

  /** Cancels `expect`. */
  forget(id: string): void {
    this.#wishes.delete(id)
  }

  /** The destination of an upload. Throws ENOENT if there is no such upload. */
  async pathOf(id: string): Promise<Buffer> {
    return (await this.#entry(id)).wish.path
  }

  /** The size and SHA-256 of the part that has arrived. Throws ENOENT if there is no such upload. */
  async received(id: string): Promise<{ offset: number; hash: string }> {
    const entry = await this.#entry(id)
    const hash = entry.stored?.hash ?? (await this.#hashOf(id, entry)).copy().digest('hex')
    return { offset: entry.offset, hash }
  }

  override async create(upload: Upload): Promise<Upload> {
    const { id, metadata, size } = upload
    const wish = this.#wishes.get(id)!
    const entry: Entry = { wish, metadata, size, offset: 0, hash: createHash('sha256'), touchedMs: Date.now() }
    await this.#make(id, entry)
    this.forget(id)
    this.#entries.set(id, entry)
    return upload
  }

  /** Returns the new offset. Data that arrived before a connection broke is kept. */
  override async write(stream: Readable, id: string, offset: number): Promise<number> {
    const entry = await this.#entry(id)
    if (entry.stored || offset !== entry.offset) return entry.offset
    entry.confirmation = new Confirmation(this.#drive())
    entry.isWriting = true
    try {
      const hash = await this.#hashOf(id, entry)
      const file = await this.#drive().open(contentAt(id), 'r+')
      try {
        for await (const block of bodyBlocks(bodyParts(stream))) {
          await whenThereIsRoom(this.#drive(), () => file.write(entry.offset, block))
          hash.update(block)
          entry.offset += block.length
          entry.touchedMs = Date.now()
        }
      } finally {
        // Sync first, because the client may discard data once it is acknowledged.
        await file.sync({ acks: 0 }).finally(() => file.close())
      }
    } catch (error) {
      // The upload's file is gone, or it occupies space on a full disk.
      if (isDfsError(error, 'ENOENT') || isDfsError(error, 'ENOSPC')) await this.remove(id)
      throw error
    } finally {
      entry.isWriting = false
    }
    return entry.offset
  }

  /**
   * Gives the file its name, and waits for its copies. If the hash is not the expected one, removes the upload and throws
   * EINVAL.
   */
  async finish(id: string): Promise<Stored> {
    const entry = await this.#entry(id)
    if (entry.isConfirmed) return entry.stored!
    const confirmation = entry.confirmation ?? new Confirmation(this.#drive())
    delete entry.confirmation
    const stored =
      entry.stored ??
      (await (entry.storing ??= this.#store(id, entry, confirmation).finally(() => {
        delete entry.storing
      })))
    await confirmation.wait([stored])
    entry.isConfirmed = true
    return stored
  }

  override async getUpload(id: string): Promise<Upload> {
    const entry = await this.#entry(id)
    // A client that sees the full offset considers the upload done, also if its last request has failed.
    if (entry.stored || (entry.offset > 0 && entry.offset === entry.size)) await this.finish(id)
    const { size, offset, metadata, touchedMs } = entry
    // @tus/server computes the expiry from this date.
    const creation_date = new Date(touchedMs).toISOString()
    return new Upload({ id, offset, creation_date, ...(size !== undefined && { size }), ...(metadata && { metadata }) })
  }

  override async declareUploadLength(id: string, size: number): Promise<void> {
    const entry = await this.#entry(id)
    entry.size = size
    await this.#writeNote(id, entry)
  }

  override async remove(id: string): Promise<void> {
    this.#entries.delete(id)
    await this.#clear(id)
  }

  override getExpiration(): number {
    return this.#expiryMs
  }

  /** Also removes the expired uploads of other nodes, and of servers that no longer run. */
  override async deleteExpired(): Promise<number> {
    const isOver = (touchedMs: number): boolean => Date.now() - touchedMs > this.#expiryMs
    for (const [id, { stored, touchedMs }] of this.#entries) if (stored && isOver(touchedMs)) this.#entries.delete(id)
    const lastMs = (id: string, touchedMs: number): number => Math.max(touchedMs, this.#entries.get(id)?.touchedMs ?? 0)
    const over = [...(await this.#kept())].filter(([id, touchedMs]) => isOver(lastMs(id, touchedMs)))
    try {
      for (const [id] of over) await this.remove(id)
    } catch (error) {
      // On a read-only device, leave them for other nodes to remove.
      if (!isDfsError(error, 'EROFS')) throw error
    }
    return over.length
  }

  /** The ids of the uploads in FOLDER, each with the time of its last write. */
  async #kept(): Promise<Map<string, number>> {
    const found = new Map<string, number>()
    try {
      for await (const { name, stats } of this.#drive().opendir(FOLDER)) {
        const id = name.toString().replace(/\.json$/, '')
        if (ID.test(id)) found.set(id, Math.max(found.get(id) ?? 0, stats.mtimeMs))
      }
    } catch (error) {
      if (!isDfsError(error, 'ENOENT')) throw error
    }
    return found
  }

  /** Throws ENOENT if there is no such upload. */
  async #entry(id: string): Promise<Entry> {
    const known = this.#entries.get(id)
    if (known?.stored || known?.storing || known?.isWriting) return known
    const content = ID.test(id) ? await ifThere(this.#drive().stat(contentAt(id))) : undefined
    const entry = content && (known ?? (await this.#readNote(id)))
    if (!entry) {
      this.#entries.delete(id)
      throw fail('ENOENT', 'the upload does not exist or has expired; start it again')
    }
    if (entry.offset !== content.size) {
      Object.assign(entry, { offset: content.size, hash: undefined, touchedMs: content.mtimeMs })
    }
    this.#entries.set(id, entry)
    return entry
  }

  async #hashOf(id: string, entry: Entry): Promise<Hash> {
    if (entry.hash) return entry.hash
    const hash = createHash('sha256')
    for await (const block of contentOf(this.#drive(), contentAt(id))) hash.update(block)
    return (entry.hash = hash)
  }

  async #store(id: string, entry: Entry, confirmation: Confirmation): Promise<Stored> {
    const { wish, offset: size } = entry
    const hash = (await this.#hashOf(id, entry)).copy().digest('hex')
    try {
      checkDigest(hash, wish.expected)
    } catch (error) {
      await this.remove(id)
      throw error
    }
    const drive = scopedTo(this.#drive(), { folder: wish.scope }, FOLDER)
    const wanted = followTrail(this.#drive(), wish.path, wish.trail, wish.scope)
    const replace = wish.replace && (await isAsSeen(drive, wanted, entry.metadata?.replaces))
    const path = replace ? await writtenAt(drive, wanted) : wanted
    const placed = await withNewFile(drive, path, {}, async (file) => {
      await file.append(contentAt(id), 0, size)
      await file.keepHash(hash)
      const mtimeMs = mtimeIn(entry.metadata?.mtimeMs)
      if (mtimeMs !== undefined) await file.setMtime(mtimeMs)
      await confirmation.waitForContent(file)
      return replace ? { ...(await file.place('replace')), path: wanted } : placeFreely(drive, file, { size, hash })
    })
    entry.stored = { ...placed, size, hash }
    await this.#clear(id)
    return entry.stored
  }

  async #make(id: string, entry: Entry): Promise<void> {
    const drive = this.#drive()
    await inUploadFolder(drive, async () => (await drive.open(contentAt(id), 'wx', 0o644)).close())
    await this.#writeNote(id, entry)
  }

  async #writeNote(id: string, { wish: { path, ...wish }, metadata, size }: Entry): Promise<void> {
    // JSON.stringify omits undefined fields.
    const note = { pathBase64: path.toString('base64'), ...wish, metadata, size }
    const drive = this.#drive()
    const temporary = await drive.temporary(noteAt(id))
    await writeFile(drive, temporary, JSON.stringify(note))
    await drive.rename(temporary, noteAt(id))
    await drive.sync()
  }

  async #readNote(id: string): Promise<Entry | undefined> {
    const text = await ifThere(readFile(this.#drive(), noteAt(id)))
    if (!text) return undefined
    const { pathBase64, trail = [], scope, replace, expected, metadata, size } = JSON.parse(text.toString()) as Note
    const wish = { path: Buffer.from(pathBase64, 'base64'), trail, scope, replace, expected }
    return { wish, metadata, size, offset: -1, hash: undefined, touchedMs: 0 }
  }

  async #clear(id: string): Promise<void> {
    const drive = this.#drive()
    for (const path of [contentAt(id), noteAt(id)]) await drive.rm(path, { force: true })
    await pruneUploadFolder(drive)
  }
}

/** Parses the `mtimeMs` of an upload's metadata. Undefined if it is missing or invalid. */
export function mtimeIn(text: string | null | undefined): number | undefined {
  return /^-?\d{1,15}$/.test(text ?? '') ? Number(text) : undefined
}

/** The web page sends the size and time of the file that its user has agreed to replace. Any other file is kept. */
async function isAsSeen(drive: DriveApi, path: Buffer, seen: string | null | undefined): Promise<boolean> {
  const there = seen ? await ifThere(drive.lstat(path)) : undefined
  return !there || seen === `${there.size} ${there.mtimeMs}`
}

function contentAt(id: string): string {
  return `${FOLDER}/${id}`
}

function noteAt(id: string): string {
  return `${FOLDER}/${id}.json`
}

/**
 * Multipart uploads. Each upload is a folder in the drive with its parts as files, so it survives a restart of the
 * daemon. On completion, the object is assembled from the extents of the parts, without copying their bytes. An upload
 * that is idle for a week is removed.
 *
 *   FOLDER/s3-ID/note     describes the upload
 *   FOLDER/s3-ID/00001    a part; `user.s3` has its ETag
 */
import { createHash, randomBytes } from 'node:crypto'
import type { IncomingHttpHeaders } from 'node:http'
import { readFile } from '../../client/whole-file.js'
import { ifThere, isDfsError } from '../../errors.js'
import type { Host, OnFault } from '../host.js'
import { withNewFile, type Placed } from '../new-file.js'
import { FOLDER, inUploadFolder, pruneUploadFolder } from '../upload-folder.js'
import { BoundedMap } from '../../util/bounded-map.js'
import { Alarm } from '../../util/alarm.js'
import { systemTimers } from '../../clock.js'
import type { ChecksumPlan, StoredChecksum } from './checksums.js'
import { S3Error } from './errors.js'
import { encodeNote, NOTE } from './notes.js'
import { objectAt, treeOf } from './walk.js'

export interface Upload {
  id: string
  bucket: string
  key: string
  /** Headers to store with the object. */
  headers: Record<string, string>
  startedMs: number
  checksum?: ChecksumPlan
  /** Conditional headers of the request that began the upload. They are checked when it is completed. */
  conditions?: IncomingHttpHeaders
}

export interface Part {
  number: number
  path: Buffer
  etag: string
  size: number
  mtimeMs: number
  checksum: StoredChecksum | undefined
  isCopy: boolean
}

export interface Completed {
  placed: Placed
  etag: string
  checksum: StoredChecksum | undefined
}

const PREFIX = 's3-'
const ID = /^[0-9a-f]{32}$/
const MAX_UPLOADS = 10_000
export const MAX_PARTS = 10_000
const EXPIRY_MS = 7 * 86_400_000
const SWEEP_MS = 3_600_000
/** Recently completed uploads are remembered, because a client that missed the response retries. */
const MAX_REMEMBERED = 1000

export class Uploads {
  readonly #host: Host
  readonly #done = new BoundedMap<string, Completed & Pick<Upload, 'bucket' | 'key'>>(MAX_REMEMBERED)
  readonly #completing = new Set<string>()
  readonly #alarm = new Alarm(systemTimers)

  constructor(host: Host, onFault: OnFault) {
    this.#host = host
    const sweep = (): void =>
      void this.#sweep().catch((error: unknown) => onFault('removing expired S3 uploads', error))
    sweep()
    this.#alarm.every(SWEEP_MS, sweep)
  }

  close(): void {
    this.#alarm.close()
  }

  async begin(wish: Omit<Upload, 'id' | 'startedMs'>): Promise<Upload> {
    if ((await this.#ids()).length >= MAX_UPLOADS)
      throw new S3Error(
        'SlowDown',
        `too many unfinished multipart uploads (the limit is ${MAX_UPLOADS}); complete or abort some`,
      )
    const drive = this.#host.drive
    const upload: Upload = { id: randomBytes(16).toString('hex'), ...wish, startedMs: Date.now() }
    await inUploadFolder(drive, () => drive.mkdir(folderOf(upload.id), { mode: 0o700 }))
    // Write the note atomically, because other requests may be listing uploads.
    await withNewFile(drive, Buffer.from(noteAt(upload.id)), {}, async (file) => {
      await file.receive(Buffer.from(JSON.stringify(upload)))
      await file.place('create')
    })
    await drive.syncNames!()
    return upload
  }

  /** Throws NoSuchUpload unless the upload exists and is for this key. */
  async find(id: string, bucket: string, key: string): Promise<Upload> {
    const upload = await this.#read(id)
    if (upload?.bucket !== bucket || upload.key !== key)
      throw new S3Error(
        'NoSuchUpload',
        'the upload does not exist; it may have been completed or aborted, or have expired after a week of inactivity',
      )
    return upload
  }

  /** The path at which a part is stored. */
  pathOf(id: string, number: number): Buffer {
    return Buffer.from(`${folderOf(id)}/${String(number).padStart(5, '0')}`)
  }

  /** The parts of an upload, sorted by number. */
  async parts(id: string): Promise<Part[]> {
    const parts: Part[] = []
    for await (const { name } of this.#host.drive.opendir(folderOf(id))) {
      if (!/^\d{5}$/.test(name.toString('latin1'))) continue
      const number = Number(name.toString())
      const path = this.pathOf(id, number)
      const part = objectAt(treeOf({ host: this.#host }), path, false)
      if (!part) continue
      const {
        etag,
        stats: { size, mtimeMs },
        note: { checksum, isCopy },
      } = part
      parts.push({ number, path, etag, size, mtimeMs, checksum, isCopy: isCopy === true })
    }
    return parts.sort((a, b) => a.number - b.number)
  }

  /** Stores the checksum of a part, unless the part was replaced by one with another ETag. */
  async keepChecksum(path: Buffer, etag: string, checksum: StoredChecksum): Promise<void> {
    const drive = treeOf({ host: this.#host })
    const part = objectAt(drive, path, false)
    if (part?.etag === etag) await drive.setXattr(path, NOTE, encodeNote({ ...part.note, checksum }))
  }

  /** Calls `work` to create the object, and then removes the parts. Throws NoSuchUpload as `find` does. */
  async complete(
    id: string,
    bucket: string,
    key: string,
    work: (upload: Upload) => Promise<Completed>,
  ): Promise<Completed> {
    const upload = await this.find(id, bucket, key)
    if (this.#completing.has(id)) throw new S3Error('SlowDown', 'this upload is being completed')
    this.#completing.add(id)
    try {
      const completed = await work(upload)
      this.#done.set(id, { ...completed, bucket, key })
      await this.remove(id)
      return completed
    } finally {
      this.#completing.delete(id)
    }
  }

  /** The result of an upload that was completed since the gateway started. */
  completed(id: string, bucket: string, key: string): Completed | undefined {
    const done = this.#done.get(id)
    return done?.bucket === bucket && done.key === key ? done : undefined
  }

  async remove(id: string): Promise<void> {
    const drive = this.#host.drive
    await drive.rm(folderOf(id), { recursive: true, force: true })
    await pruneUploadFolder(drive)
  }

  /** The uploads in progress in a bucket, in S3's order. */
  async list(bucket: string): Promise<Upload[]> {
    const uploads = await Promise.all((await this.#ids()).map(({ id }) => this.#read(id)))
    return uploads
      .filter((one) => one?.bucket === bucket)
      .map((one) => one!)
      .sort((a, b) => (a.key === b.key ? a.startedMs - b.startedMs : a.key < b.key ? -1 : 1))
  }

  async #read(id: string): Promise<Upload | undefined> {
    if (!ID.test(id)) return undefined
    const text = await ifThere(readFile(this.#host.drive, noteAt(id)))
    try {
      const upload = text && (JSON.parse(text.toString()) as Upload)
      return typeof upload?.key === 'string' && Number.isFinite(upload.startedMs)
        ? { ...upload, id, headers: upload.headers ?? {} }
        : undefined
    } catch {
      // A note that was damaged on a mount must not break the listing of the other uploads.
      return undefined
    }
  }

  async #ids(): Promise<{ id: string; changedMs: number }[]> {
    const ids: { id: string; changedMs: number }[] = []
    try {
      for await (const { name, stats } of this.#host.drive.opendir(FOLDER)) {
        const text = name.toString()
        if (text.startsWith(PREFIX) && ID.test(text.slice(PREFIX.length)))
          ids.push({ id: text.slice(PREFIX.length), changedMs: stats.mtimeMs })
      }
    } catch (error) {
      if (!isDfsError(error, 'ENOENT')) throw error
    }
    return ids
  }

  async #sweep(): Promise<void> {
    await this.#host.ready?.()
    try {
      for (const { id, changedMs } of await this.#ids())
        if (Date.now() - changedMs > EXPIRY_MS && !this.#completing.has(id)) await this.remove(id)
    } catch (error) {
      // This device cannot write, so it leaves the removal to other devices.
      if (!isDfsError(error, 'EROFS') && !isDfsError(error, 'KEY_KIND')) throw error
    }
  }
}

function folderOf(id: string): string {
  return `${FOLDER}/${PREFIX}${id}`
}

function noteAt(id: string): string {
  return `${folderOf(id)}/note`
}

/** The ETag of a multipart object: the MD5 of its parts' MD5s, followed by their number. */
export function joinedEtag(parts: readonly Pick<Part, 'etag'>[]): string {
  const hash = createHash('md5')
  for (const { etag } of parts) hash.update(etag.slice(0, 32), 'hex')
  return `${hash.digest('hex')}-${parts.length}`
}

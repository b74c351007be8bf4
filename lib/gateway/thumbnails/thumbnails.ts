/**
 * Answers `?thumbnail=SIZE`. The caller has opened the file with the permissions of the request, so a token or a link
 * gets thumbnails only of the files that it may read.
 */
import type { FastifyReply, FastifyRequest } from 'fastify'
import { createHash } from 'node:crypto'
import { availableParallelism } from 'node:os'
import { join } from 'node:path'
import type { DriveApi, FileHandle } from '../../api.js'
import { DfsError, fail } from '../../errors.js'
import { BoundedMap } from '../../util/bounded-map.js'
import { Pool } from '../../util/pool.js'
import type { AccessFile } from '../access-file.js'
import { whileConnected } from '../cancellation.js'
import { conditionOf, contentHeaders } from '../content.js'
import { ThumbnailCache } from './cache.js'
import { SIZES, type Job, type Kind, type Size } from './job.js'
import { Renderer } from './renderer.js'
import type { Tasks } from '../../faults/tasks.js'
import type { Epochs } from '../../keys/epochs.js'

export const THUMBNAIL_OPTION = {
  type: 'string',
  enum: SIZES,
  description: 'Return a WebP picture of a photo or video: a small square, or the whole picture at screen size',
}

export const VERSION_OPTION = {
  type: 'string',
  description: 'Any text that changes with the file. With it, a browser may reuse a thumbnail for a day.',
}

const KINDS: [RegExp, Kind][] = [
  [/\.(jpe?g|png|gif|webp|avif|tiff?)$/i, 'image'],
  [/\.(heic|heif|hif)$/i, 'heic'],
  [/\.(mp4|m4v|mov|3gp|webm|mkv|avi)$/i, 'video'],
]
const MAX_PICTURE_BYTES = 100e6
/** This much is read from each end of a video. */
const VIDEO_END_BYTES = 12 << 20
/** EXIF data has at most 64 KiB, and may follow another segment. */
const HEADER_BYTES = 128 << 10
const MAX_RENDERERS = 4
const MAX_WAITING = 1000
/** A file that has failed is not tried again for this long. */
const RETRY_MS = 60_000
const MAX_FAILURES = 10_000

export interface Source {
  /** `send` closes it. */
  file: FileHandle
  path: Buffer
  /** Whether reading the file would download it from another device. */
  isElsewhere: boolean
}

/** A file has no thumbnail. The message names no path, so the visitor of a link may read it. */
export class ThumbnailError extends DfsError {
  constructor(problem: string) {
    super('ENODATA', `no thumbnail is available: ${problem}`)
  }
}

/** Opens the present version of a file. */
export async function sourceAt(drive: DriveApi, path: Buffer): Promise<Source> {
  if ((await drive.stat(path)).type !== 'file') throw new ThumbnailError('only regular files have one')
  const isElsewhere = (await drive.locality(path)).bytesElsewhere > 0
  return { file: await drive.open(path), path, isElsewhere }
}

export class Thumbnails {
  readonly #cache: ThumbnailCache
  readonly #renderers = Array.from({ length: Math.min(MAX_RENDERERS, availableParallelism()) }, () => new Renderer())
  readonly #pool = new Pool(this.#renderers, MAX_WAITING)
  readonly #failures = new BoundedMap<string, { problem: string; atMs: number }>(MAX_FAILURES)
  readonly #tasks: () => Tasks

  constructor(access: AccessFile, tasks: () => Tasks, epochs: () => Epochs | undefined) {
    this.#tasks = tasks
    const first = access.subkey('thumbnails')
    const secret = (): Buffer => epochs()?.later.at(-1)?.key('thumbnail') ?? first
    this.#cache = new ThumbnailCache(join(access.store, 'thumbnails'), secret)
  }

  /** Throws ThumbnailError, EBUSY if the file changes meanwhile, and the errors of reading it. */
  async send(source: Source, size: Size, request: FastifyRequest, reply: FastifyReply): Promise<FastifyReply> {
    try {
      const tasks = this.#tasks()
      if (tasks.isSuspended('thumbnails')) throw new ThumbnailError('they are suspended after an internal error')
      const picture = await whileConnected(reply.raw, (signal) =>
        tasks.track('thumbnails', () => this.#get(source, size, signal)),
      )
      const etag = `"${createHash('sha256').update(picture).digest('base64url').slice(0, 22)}"`
      const caching = 'v' in (request.query as object) ? 'private, max-age=86400' : 'private, no-cache'
      reply.headers({ ...contentHeaders(Buffer.from('thumbnail.webp')), etag, 'cache-control': caching })
      const refused = conditionOf(request.headers, etag, Infinity, true)
      return await (refused ? reply.code(refused).send() : reply.send(picture))
    } finally {
      await source.file.close()
    }
  }

  /** May be called twice. */
  close(): void {
    for (const renderer of this.#renderers) renderer.close()
  }

  async #get({ file, path, isElsewhere }: Source, size: Size, signal: AbortSignal): Promise<Buffer> {
    let kind = KINDS.find(([ending]) => ending.test(path.toString('latin1')))?.[1]
    if (!kind) throw new ThumbnailError('the file is not a photo or a video')
    const { size: fileBytes } = await file.stat()
    if (kind !== 'video' && fileBytes > MAX_PICTURE_BYTES) throw new ThumbnailError('the file is larger than 100 MB')
    if (!file.identify) return this.#render(file, { kind, size }, undefined, signal)
    const content = (await file.identify()).toString('hex')
    // Browsing a folder must not download its files.
    if (size === 'small' && isElsewhere && fileBytes > HEADER_BYTES) {
      const rendered = await this.#known(`${content} ${kind} ${size}`)
      if (rendered) return rendered
      if (!/\.jpe?g$/i.test(path.toString('latin1'))) throw new ThumbnailError('the file is on another device')
      kind = 'header'
    }
    const id = `${content} ${kind} ${size}`
    return (await this.#known(id)) ?? this.#render(file, { kind, size }, { id, content }, signal)
  }

  async #known(id: string): Promise<Buffer | undefined> {
    const failure = this.#failures.get(id)
    if (failure && Date.now() - failure.atMs < RETRY_MS) throw new ThumbnailError(failure.problem)
    return this.#cache.get(id)
  }

  /** Without `key`, the result is not cached. */
  #render(
    file: FileHandle,
    wanted: Pick<Job, 'kind' | 'size'>,
    key: { id: string; content: string } | undefined,
    signal: AbortSignal,
  ): Promise<Buffer> {
    return this.#pool.use(signal, async (renderer) => {
      // A request that was ahead in the queue may have rendered the same content.
      const known = key && (await this.#known(key.id))
      if (known) return known
      const parts = await partsOf(file, wanted.kind)
      // Otherwise, other files with the old content would get a picture of the new one.
      if (key && (await file.identify!()).toString('hex') !== key.content)
        throw fail('EBUSY', 'the file changed while it was being read; try again')
      const outcome = await renderer.render({ ...wanted, ...parts })
      if ('problem' in outcome) {
        if (key) this.#failures.set(key.id, { problem: outcome.problem, atMs: Date.now() })
        throw new ThumbnailError(outcome.problem)
      }
      if (key) await this.#cache.put(key.id, outcome.picture)
      return outcome.picture
    })
  }
}

async function partsOf(file: FileHandle, kind: Kind): Promise<Pick<Job, 'head' | 'tail'>> {
  if (kind !== 'video') return { head: await file.read(0, kind === 'header' ? HEADER_BYTES : MAX_PICTURE_BYTES) }
  const { size } = await file.stat()
  if (size <= 2 * VIDEO_END_BYTES) return { head: await file.read(0, size) }
  const offset = size - VIDEO_END_BYTES
  return {
    head: await file.read(0, VIDEO_END_BYTES),
    tail: { offset, bytes: await file.read(offset, VIDEO_END_BYTES) },
  }
}

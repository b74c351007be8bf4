/**
 * Uploads to the drive. A file appears only when it is complete. An upload resumes after a restart of the daemon or a lost
 * connection, and follows its folder when that is renamed.
 */
import { addressOf, ApiError, call, errorOf, hasStatus, persistently, RETRIES_MS } from './api.js'
import { chooseForClashes, type Choice } from './bulk.js'
import { pagesOf, type Item } from './listing.js'
import { codeFrom } from './loading.js'
import type { Picked } from './picking.js'
import { below, pathArg } from './places.js'
import { followed, type Trail } from './trail.js'
import { CANCELED, checkReadable, enqueue, type Send } from './uploads.js'

/** Below the limit that nginx puts on a request by default. */
const SMALL_REQUEST_BYTES = 1_000_000
/** A request without progress for this long is repeated, because a lost network often gives no error. */
const STALL_MS = 45_000
/** How often a file is sent if its folder keeps disappearing. */
const MAX_STARTS = 3
/** Lowered once a proxy has refused a request for its size. */
let chunkSize = Infinity

/** Asks what to do if names are taken, and then queues the files. */
export async function upload(destination: string, picked: readonly Picked[]): Promise<void> {
  const folders = new UploadFolders(await persistently(() => followed({ place: destination })))
  const existing = new Map<string, Map<string, Item> | undefined>()
  for (const { path } of picked)
    if (!existing.has(path)) existing.set(path, await persistently(() => filesIn(below(destination, path))))
  const occupantOf = ({ file, path }: Picked): Item | undefined => file && existing.get(path)?.get(file.name)
  const taken = picked.flatMap((one) => occupantOf(one)?.place ?? [])
  let choice: Choice | undefined
  if (taken.length > 0) {
    choice = await chooseForClashes(taken, { mayReplace: true, maySkip: taken.length < picked.length })
    if (!choice) return
  }
  const senderOf =
    (one: Picked): Send =>
    async (onProgress, signal) => {
      const replaced = choice === 'Replace' ? occupantOf(one) : undefined
      for (let starts = 1; ; starts++) {
        try {
          const folder = await persistently(() => folders.trailOf(one.path), signal)
          if (one.file) await send(one.file, { folder, replaced }, onProgress, signal)
          return
        } catch (error) {
          if (!hasStatus(error, 404) || starts === MAX_STARTS) throw error
        }
      }
    }
  enqueue(picked.filter((one) => choice !== 'Skip' || !occupantOf(one)).map((one) => ({ ...one, send: senderOf(one) })))
}

/** The folders of an upload, by their paths relative to its destination. Each is created once, and then followed. */
class UploadFolders {
  readonly #trails: Map<string, Trail>

  constructor(destination: Trail) {
    this.#trails = new Map([['', destination]])
  }

  async trailOf(path: string): Promise<Trail> {
    let known = this.#trails.get(path)
    if (!known) {
      const [, parent, name] = /^(.*?)([^/]+)\/$/s.exec(path)!
      known = { place: below((await this.trailOf(parent)).place, name) }
      await call('mkdir', { ...pathArg(known.place), parents: true })
    }
    const now = await followed(known)
    // A folder behind a symlink has no complete trail to begin with.
    if (!now.isThere && known.isThere) throw new Error('its folder has been deleted')
    this.#trails.set(path, now)
    return now
  }
}

/** The files in a folder, by name. Undefined if it does not exist. */
async function filesIn(folder: string): Promise<Map<string, Item> | undefined> {
  let all: Item[] = []
  try {
    for await (const { items } of pagesOf(folder)) all = items
  } catch (error) {
    // If a file is in the way, each upload into the folder reports that.
    if (error instanceof ApiError && ['ENOENT', 'ENOTDIR'].includes(error.code)) return undefined
    throw error
  }
  return new Map(all.filter(({ type }) => type !== 'directory').map((item) => [item.name, item]))
}

async function send(
  file: File,
  { folder, replaced }: { folder: Trail; replaced: Item | undefined },
  ...[onProgress, signal]: Parameters<Send>
): Promise<void> {
  const { Upload } = await persistently(() => codeFrom(import('tus-js-client')), signal)
  const replaces = replaced && `${replaced.size} ${replaced.mtimeMs}`
  let stalling = 0
  await new Promise<void>((resolve, reject) => {
    const watch = (): void => {
      clearTimeout(stalling)
      stalling = window.setTimeout(() => void one.abort().then(() => signal.aborted || one.start()), STALL_MS)
    }
    const one = new Upload(file, {
      endpoint: addressOf(`/uploads?to=/${folder.place}${replaced ? '&replace=true' : ''}`),
      // An upload follows its folder, and must not be resumed for another one that has taken the name.
      fingerprint: async () =>
        JSON.stringify([folder.place, folder.ids, file.name, file.size, file.lastModified, replaces]),
      chunkSize,
      retryDelays: RETRIES_MS,
      metadata: {
        filename: file.name,
        mtimeMs: String(Math.round(file.lastModified)),
        ...(replaces && { replaces }),
      },
      removeFingerprintOnSuccess: true,
      onBeforeRequest: watch,
      onProgress: (sentBytes) => {
        watch()
        onProgress(sentBytes)
      },
      onSuccess: () => resolve(),
      onError: (error) => reject(errorOf(statusOf(error), (error as Answered).originalResponse?.getBody())),
      onShouldRetry: (error) => {
        const status = statusOf(error)
        if (status === 0) checkReadable(file).catch(giveUp)
        // A proxy that refuses a large request may close the connection before the browser has read its answer.
        if ((status === 413 || status === 0) && one.options.chunkSize === Infinity) {
          one.options.chunkSize = SMALL_REQUEST_BYTES
          if (status === 413) chunkSize = SMALL_REQUEST_BYTES
          return true
        }
        return [0, 423, 502, 503, 504].includes(status)
      },
    })
    const giveUp = (error: Error): void => {
      one.abort(true).catch(() => {})
      reject(error)
    }
    const cancel = (): void => giveUp(new Error(CANCELED))
    signal.addEventListener('abort', cancel)
    const start = async (): Promise<void> => {
      for (const earlier of await one.findPreviousUploads()) {
        const { isStartOf } = await persistently(() => codeFrom(import('./earlier-upload.js')), signal)
        if (!earlier.uploadUrl || !(await isStartOf(earlier.uploadUrl, file, signal))) continue
        one.resumeFromPreviousUpload(earlier)
        break
      }
      if (signal.aborted) cancel()
      else one.start()
    }
    start().catch(reject)
  }).finally(() => clearTimeout(stalling))
}

interface Answered {
  originalResponse?: { getStatus(): number; getBody(): string } | null
}

function statusOf(error: unknown): number {
  return (error as Answered).originalResponse?.getStatus() ?? 0
}

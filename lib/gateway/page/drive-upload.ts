/** Uploads to the drive. A file appears only when it is complete, and an interrupted upload resumes where it stopped. */
import { addressOf, call, hasStatus, isPassing } from './api.js'
import { number } from './format.js'
import { pagesOf, type Item } from './listing.js'
import { mayLose } from './losing.js'
import { below, pathArg } from './places.js'
import { choose } from './questions.js'
import { CANCELED, enqueue, type Picked, type Send } from './uploads.js'

/** An hour in all. The user can cancel at any time. */
const RETRY_MS = [0, 1000, 3000, ...Array<number>(720).fill(5000)]
/** Below the limit that nginx puts on a request by default. */
const SMALL_REQUEST_BYTES = 1_000_000
const [KEEP_BOTH, REPLACE, SKIP] = ['Keep both', 'Replace', 'Skip']
/** Lowered once a proxy has refused a request for its size. */
let chunkSize = Infinity

/** Asks what to do if names are taken, and then queues the files. */
export async function upload(destination: string, picked: readonly Picked[]): Promise<void> {
  const files = picked.map(({ file, path }) => ({ file, folder: below(destination, path) }))
  const folders = new Map<string, Set<string> | undefined>()
  for (const { folder } of files) if (!folders.has(folder)) folders.set(folder, await filesIn(folder))
  const isTaken = ({ file, folder }: (typeof files)[number]): boolean => folders.get(folder)?.has(file.name) ?? false
  const taken = files.filter(isTaken)
  let choice: string | undefined = KEEP_BOTH
  if (taken.length > 0) {
    const first = `“${taken[0].file.name}”`
    const text =
      taken.length === 1
        ? `${first} already exists.`
        : `${number(taken.length)} files already exist, including ${first}.`
    const title = taken.length === 1 ? 'Replace the existing file?' : 'Replace the existing files?'
    choice = await choose(title, text, [KEEP_BOTH, REPLACE, ...(taken.length < files.length ? [SKIP] : [])])
    if (!choice || (choice === REPLACE && !(await mayLose('Replace')))) return
  }
  enqueue(
    files
      .filter((one) => choice !== SKIP || !isTaken(one))
      .map((one) => ({
        file: one.file,
        send: async (onProgress, signal) => {
          if (!folders.get(one.folder)) {
            await makeFolder(one.folder, signal)
            folders.set(one.folder, new Set())
          }
          const endpoint = addressOf(
            `/uploads?to=/${one.folder}${choice === REPLACE && isTaken(one) ? '&replace=true' : ''}`,
          )
          await send(one.file, endpoint, onProgress, signal)
        },
      })),
  )
}

async function makeFolder(folder: string, signal: AbortSignal): Promise<void> {
  for (let tries = 0; !signal.aborted; tries++) {
    try {
      return await call('mkdir', { ...pathArg(folder), parents: true })
    } catch (error) {
      if (!isPassing(error) || tries === RETRY_MS.length) throw error
    }
    await new Promise((resolve) => setTimeout(resolve, RETRY_MS[tries]))
  }
  throw new Error(CANCELED)
}

/** The names of the files in a folder. Undefined if it does not exist. */
async function filesIn(folder: string): Promise<Set<string> | undefined> {
  let all: Item[] = []
  try {
    for await (const { items } of pagesOf(folder)) all = items
  } catch (error) {
    if (hasStatus(error, 404)) return undefined
    throw error
  }
  return new Set(all.filter(({ type }) => type !== 'directory').map(({ name }) => name))
}

async function send(file: File, endpoint: string, ...[onProgress, signal]: Parameters<Send>): Promise<void> {
  const { Upload } = await import('tus-js-client')
  await new Promise<void>((resolve, reject) => {
    const one = new Upload(file, {
      endpoint,
      chunkSize,
      retryDelays: RETRY_MS,
      metadata: { filename: file.name, mtimeMs: String(Math.round(file.lastModified)) },
      removeFingerprintOnSuccess: true,
      onProgress,
      onSuccess: () => resolve(),
      onError: (error) => reject(new Error(reasonOf(error))),
      onShouldRetry: (error) => {
        const status = statusOf(error)
        // A proxy that refuses a large request may close the connection before the browser has read its answer.
        if ((status === 413 || status === 0) && one.options.chunkSize === Infinity) {
          one.options.chunkSize = SMALL_REQUEST_BYTES
          if (status === 413) chunkSize = SMALL_REQUEST_BYTES
          return true
        }
        return status === 0 || status === 423 || status >= 502
      },
    })
    const cancel = (): void => {
      void one.abort(true)
      reject(new Error(CANCELED))
    }
    signal.addEventListener('abort', cancel)
    // Resume an earlier upload of the same file, even one from another day.
    void one.findPreviousUploads().then(([before]) => {
      if (signal.aborted) return cancel()
      if (before) one.resumeFromPreviousUpload(before)
      one.start()
    })
  })
}

interface Answered {
  originalResponse?: { getStatus(): number; getBody(): string } | null
}

function statusOf(error: unknown): number {
  return (error as Answered).originalResponse?.getStatus() ?? 0
}

function reasonOf(error: Error): string {
  try {
    return (JSON.parse((error as Answered).originalResponse!.getBody()) as { message: string }).message
  } catch {
    return 'cannot reach dfs'
  }
}

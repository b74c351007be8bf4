/**
 * Uploads to the drive. A file appears only when it is complete, and an interrupted upload resumes where it stopped.
 */
import type { JSX } from 'preact'
import { useEffect, useState } from 'preact/hooks'
import { addressOf, below, call, pathArg } from './api.js'
import { bytes, plural } from './format.js'
import { Icon } from './icons.js'
import { complain, notify } from './notices.js'

interface Task {
  file: File
  folder: string
  sent: number
  state: 'waiting' | 'sending' | 'done' | 'failed'
  why?: string
  abort?: () => void
}

const AT_ONCE = 3
const RETRY_MS = [0, 1000, 3000, 5000, 10_000, 20_000, 30_000, 60_000]
/** Below the limit that nginx puts on a request by default. */
const SMALL_REQUEST_BYTES = 1_000_000
/** Lowered once a proxy has refused a request for its size. */
let chunkSize = Infinity
let tasks: Task[] = []
let tell: () => void = () => {}
const folders = new Map<string, Promise<void>>()

/** `path` is the file's folder relative to the upload's destination, such as 'trip/day 1'. */
export interface Picked {
  file: File
  path: string
}

export function upload(folder: string, picked: readonly Picked[]): void {
  if (picked.length === 0) return
  if (tasks.every(({ state }) => state === 'done' || state === 'failed')) tasks = []
  for (const { file, path } of picked)
    tasks.push({ file, folder: path.split('/').filter(Boolean).reduce(below, folder), sent: 0, state: 'waiting' })
  void pump()
}

async function pump(): Promise<void> {
  tell()
  const sending = tasks.filter(({ state }) => state === 'sending').length
  const next = tasks.find(({ state }) => state === 'waiting')
  if (!next) {
    if (sending === 0) {
      const failed = tasks.filter(({ state }) => state === 'failed')
      const done = tasks.length - failed.length
      if (done > 0) notify(`Uploaded ${plural(done, 'file')}.`)
      if (failed.length > 0)
        complain(new Error(`${plural(failed.length, 'file')} could not be uploaded: ${failed[0].why}`))
      folders.clear()
    }
    return
  }
  if (sending >= AT_ONCE) return
  next.state = 'sending'
  void send(next)
    .then(
      () => {
        next.state = 'done'
      },
      (error: Error) => {
        next.state = 'failed'
        next.why = error.message
      },
    )
    .then(pump)
  void pump()
}

async function send(task: Task): Promise<void> {
  const { file, folder } = task
  const { Upload } = await import('tus-js-client')
  if (folder) {
    if (!folders.has(folder)) folders.set(folder, call('mkdir', { ...pathArg(folder), parents: true }))
    await folders.get(folder)
  }
  await new Promise<void>((resolve, reject) => {
    const one = new Upload(file, {
      endpoint: addressOf(`/uploads?to=/${folder.replace(/[&+#]/g, encodeURIComponent)}`),
      chunkSize,
      retryDelays: RETRY_MS,
      metadata: { filename: file.name },
      removeFingerprintOnSuccess: true,
      onProgress: (sent) => {
        task.sent = sent
        tell()
      },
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
    task.abort = () => {
      void one.abort(true)
      reject(new Error('the upload was canceled'))
    }
    // Resume an earlier upload of the same file, even one from another day.
    void one.findPreviousUploads().then(([before]) => {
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

/** Collects the files of a drag-and-drop, including those in dropped folders. */
export async function pickedFrom(transfer: DataTransfer): Promise<Picked[]> {
  const entries = [...transfer.items].map((item) => item.webkitGetAsEntry()).filter((entry) => entry !== null)
  const out: Picked[] = []
  const walk = async (entry: FileSystemEntry, path: string): Promise<void> => {
    if (entry.isFile) {
      out.push({
        file: await new Promise<File>((resolve, reject) => (entry as FileSystemFileEntry).file(resolve, reject)),
        path,
      })
      return
    }
    const reader = (entry as FileSystemDirectoryEntry).createReader()
    for (;;) {
      // readEntries returns batches of up to 100 entries, and an empty one at the end.
      const part = await new Promise<FileSystemEntry[]>((resolve, reject) => reader.readEntries(resolve, reject))
      if (part.length === 0) return
      for (const one of part) await walk(one, `${path}${entry.name}/`)
    }
  }
  for (const entry of entries) await walk(entry, '')
  return out
}

export function pickedBy(input: HTMLInputElement): Picked[] {
  return [...(input.files ?? [])].map((file) => ({ file, path: file.webkitRelativePath.replace(/[^/]*$/, '') }))
}

export function Uploads(): JSX.Element | null {
  const [, turn] = useState(0)
  useEffect(() => {
    tell = () => turn((n) => n + 1)
    const warn = (event: BeforeUnloadEvent): void => {
      if (tasks.some(({ state }) => state === 'sending')) event.preventDefault()
    }
    window.addEventListener('beforeunload', warn)
    return () => window.removeEventListener('beforeunload', warn)
  }, [])
  const open = tasks.filter(({ state }) => state === 'waiting' || state === 'sending')
  if (open.length === 0) return null
  const total = tasks.reduce((sum, { file }) => sum + file.size, 0)
  const sent = tasks.reduce((sum, { file, sent: own, state }) => sum + (state === 'done' ? file.size : own), 0)
  const stop = (): void => {
    for (const task of open) {
      if (task.state === 'waiting') task.state = 'failed'
      task.why ??= 'the upload was canceled'
      task.abort?.()
    }
    tell()
  }
  return (
    <section class="uploads" aria-label="Uploads">
      <Icon name="upload" />
      <div>
        <strong>Uploading {plural(open.length, 'file')}</strong>
        <progress max={Math.max(1, total)} value={sent} aria-label="Upload">
          {Math.round((100 * sent) / Math.max(1, total))} %
        </progress>
        <small>
          {bytes(sent)} of {bytes(total)}
        </small>
      </div>
      <button type="button" onClick={stop}>
        Cancel
      </button>
    </section>
  )
}

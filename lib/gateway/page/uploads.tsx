/** The queue of uploads, and the panel that shows its progress. */
import type { JSX } from 'preact'
import { useEffect, useLayoutEffect, useRef, useState } from 'preact/hooks'
import { bytes, plural } from './format.js'
import { Icon } from './icons.js'
import { complain, notify } from './notices.js'

/** Sends one file. It must reject when the signal is aborted. */
export type Send = (onProgress: (sentBytes: number) => void, signal: AbortSignal) => Promise<void>

interface Task {
  file: File
  send: Send
  sent: number
  state: 'waiting' | 'sending' | 'done' | 'failed'
  why?: string
  stop: AbortController
}

const AT_ONCE = 3
export const CANCELED = 'the upload was canceled'
let tasks: Task[] = []
let tell: () => void = () => {}

/** `path` is the file's folder relative to the upload's destination, such as 'trip/day 1'. */
export interface Picked {
  file: File
  path: string
}

export function enqueue(uploads: readonly { file: File; send: Send }[]): void {
  if (uploads.length === 0) return
  if (tasks.every(({ state }) => state === 'done' || state === 'failed')) tasks = []
  for (const upload of uploads) tasks.push({ ...upload, sent: 0, state: 'waiting', stop: new AbortController() })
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
        complain(
          new Error(
            `${plural(failed.length, 'file')} could not be uploaded: ${failed[0].why} (“${failed[0].file.name}”)`,
          ),
        )
    }
    return
  }
  if (sending >= AT_ONCE) return
  next.state = 'sending'
  const onProgress = (sent: number): void => {
    next.sent = sent
    tell()
  }
  void next
    .send(onProgress, next.stop.signal)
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

/** A button that lets the user choose files, or a folder. */
export function UploadButton({
  text,
  isFolder = false,
  onPicked,
}: {
  text: string
  isFolder?: boolean
  onPicked(picked: Picked[]): void
}): JSX.Element {
  const input = useRef<HTMLInputElement>(null)
  useLayoutEffect(() => {
    input.current!.webkitdirectory = isFolder
  }, [])
  const take = (): void => {
    onPicked([...input.current!.files!].map((file) => ({ file, path: file.webkitRelativePath.replace(/[^/]*$/, '') })))
    input.current!.value = ''
  }
  return (
    <>
      <button type="button" class={isFolder ? 'secondary' : 'primary'} onClick={() => input.current!.click()}>
        <Icon name={isFolder ? 'folder' : 'upload'} />
        <span>{text}</span>
      </button>
      <input
        ref={input}
        class="unseen"
        type="file"
        multiple
        tabIndex={-1}
        aria-label={isFolder ? 'Folder to upload' : 'Files to upload'}
        onChange={take}
      />
    </>
  )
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
      task.why ??= CANCELED
      task.stop.abort()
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

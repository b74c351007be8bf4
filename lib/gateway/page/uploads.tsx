/** The queue of uploads, and the panel that shows its progress. */
import type { JSX } from 'preact'
import { bytes, number, plural, sentence } from './format.js'
import { Icon } from './icons.js'
import { announce } from './notices.js'
import { Observable, useObserved } from './observable.js'
import type { Picked } from './picking.js'

/** Sends one file. It must reject when the signal is aborted. */
export type Send = (onProgress: (sentBytes: number) => void, signal: AbortSignal) => Promise<void>

type Upload = Picked & { send: Send }

/** The uploads since the queue was last empty. */
interface Batch {
  waiting: Upload[]
  sending: number
  files: number
  done: number
  totalBytes: number
  sentBytes: number
  failures: { upload: Upload; why: string }[]
  stop: AbortController
}

const AT_ONCE = 3
export const CANCELED = 'the upload was canceled'
let batch: Batch | undefined
const progress = new Observable(0)

const tell = (): void => progress.set(progress.value + 1)

window.addEventListener('beforeunload', (event) => {
  if (batch) event.preventDefault()
})

export function enqueue(uploads: readonly Upload[]): void {
  if (uploads.length === 0) return
  if (!batch || batch.stop.signal.aborted) {
    const counts = { sending: 0, files: 0, done: 0, totalBytes: 0, sentBytes: 0 }
    batch = { ...counts, waiting: [], failures: [], stop: new AbortController() }
  }
  batch.waiting = [...uploads].reverse().concat(batch.waiting)
  for (const { file } of uploads) {
    batch.files += file ? 1 : 0
    batch.totalBytes += file?.size ?? 0
  }
  while (batch.sending < AT_ONCE && batch.waiting.length > 0) void sendAll(batch)
  tell()
}

async function sendAll(own: Batch): Promise<void> {
  own.sending++
  for (let upload; (upload = own.waiting.pop());) {
    let sent = 0
    const onProgress = (sentBytes: number): void => {
      own.sentBytes += sentBytes - sent
      sent = sentBytes
      tell()
    }
    try {
      own.stop.signal.throwIfAborted()
      await upload.send(onProgress, own.stop.signal)
      own.done += upload.file ? 1 : 0
    } catch (error) {
      own.failures.push({ upload, why: own.stop.signal.aborted ? CANCELED : (error as Error).message })
    }
    onProgress(upload.file?.size ?? 0)
  }
  if (--own.sending > 0) return
  if (batch === own) batch = undefined
  tell()
  report(own)
}

function report({ files, done, failures }: Batch): void {
  const count = done < files ? `${number(done)} of ${plural(files, 'file')}` : plural(files, 'file')
  const again = async (): Promise<void> => enqueue(failures.map(({ upload }) => upload))
  announce({
    text: files === 0 && failures.length === 0 ? 'Uploaded an empty folder.' : `Uploaded ${count}.`,
    details: failures.map(({ upload: { path, file }, why }) => `“${path}${file?.name ?? ''}”: ${sentence(why)}`),
    isError: failures.length > 0,
    isLasting: files > 1 || failures.length > 0,
    action: failures.length > 0 ? { text: 'Try again', run: again } : undefined,
  })
}

export function Uploads(): JSX.Element | null {
  useObserved(progress)
  if (!batch) return null
  const { files, done, failures, totalBytes, sentBytes, stop } = batch
  return (
    <section class="uploads" aria-label="Uploads">
      <Icon name="upload" />
      <div>
        <strong>Uploading {plural(Math.max(1, files - done - failures.length), 'file')}</strong>
        <progress max={Math.max(1, totalBytes)} value={sentBytes} aria-label="Upload">
          {Math.round((100 * sentBytes) / Math.max(1, totalBytes))} %
        </progress>
        <small>
          {bytes(sentBytes)} of {bytes(totalBytes)}
        </small>
      </div>
      <button type="button" onClick={() => stop.abort()}>
        Cancel
      </button>
    </section>
  )
}

/** Throws if the file has been changed or removed since it was chosen. A request reports that like a lost connection. */
export async function checkReadable(file: File): Promise<void> {
  try {
    await file.slice(0, 1).arrayBuffer()
  } catch (error) {
    throw new Error('it has been changed or removed since you chose it', { cause: error })
  }
}

/** The view that visitors of an upload link see. It knows only the files that they have sent themselves. */
import type { JSX } from 'preact'
import { useState } from 'preact/hooks'
import { errorOf, get, isPassing, persistently } from './api.js'
import { bytes, sentence } from './format.js'
import { Icon } from './icons.js'
import { useLoaded } from './loader.js'
import { Name } from './name.js'
import { attempt } from './notices.js'
import { pickedFrom, UploadButton, type Picked } from './picking.js'
import { choose } from './questions.js'
import { CANCELED, checkReadable, enqueue, Uploads, type Send } from './uploads.js'

const MAX_TRIES = 3

interface Outcome {
  file: File
  problem?: string
}

export function UploadLink({
  base,
  leftBytes,
  until,
}: {
  base: string
  leftBytes: number
  until: string
}): JSX.Element {
  const [outcomes, set] = useState<Outcome[]>([])
  const about = useLoaded<{ leftBytes: number }>(outcomes.length > 0 ? `${base}/about` : undefined)
  const left = about.value?.leftBytes ?? leftBytes
  const senderOf =
    (file: File): Send =>
    async (onProgress, signal) => {
      try {
        // The server refuses such a file at once, but a browser that is still sending may not see its answer.
        if (file.size > left) throw new Error('the file exceeds the space that is left for this link')
        await send(base, file, onProgress, signal)
        set((all) => [{ file }, ...all])
      } catch (error) {
        set((all) => [{ file, problem: (error as Error).message }, ...all])
        throw error
      } finally {
        about.reload()
      }
    }
  const add = async (picked: Picked[]): Promise<void> => {
    const text = 'This link takes files, but no folders. The files will arrive side by side, and keep their names.'
    if (
      picked.some(({ path }) => path !== '') &&
      !(await choose('Send the files without their folders?', text, ['Send']))
    )
      return
    enqueue(picked.flatMap(({ file, path }) => (file ? { file, path, send: senderOf(file) } : [])))
  }
  return (
    <main
      class="sheet inbox"
      onDragOver={(event) => event.preventDefault()}
      onDrop={(event) => {
        event.preventDefault()
        attempt(async () => add(await pickedFrom(event.dataTransfer!)))
      }}
    >
      <section class="drop">
        <Icon name="upload" size={40} />
        <h1>Send files</h1>
        <p>Other visitors of this link cannot see what you send.</p>
        <UploadButton text="Choose files" onPicked={(picked) => attempt(() => add(picked))} />
        <p class="quiet">
          <span class="wide-only">Or drop them here · </span>
          {bytes(left)} left {until}
        </p>
      </section>
      <ul class="cards">
        {outcomes.map(({ file, problem }, i) => (
          <li key={outcomes.length - i}>
            <span class={problem ? 'wrong' : 'right'}>
              <Icon name={problem ? 'alert' : 'check'} />
            </span>
            <div>
              <Name text={file.name} />
              <span class={problem ? 'wrong' : 'quiet'}>
                {problem ? sentence(problem) : `Sent, ${bytes(file.size)}`}
              </span>
            </div>
          </li>
        ))}
      </ul>
      <Uploads />
    </main>
  )
}

/** Starts over once the server is back. A refusal can look like a lost connection, so the tries are limited. */
async function send(base: string, file: File, ...[onProgress, signal]: Parameters<Send>): Promise<void> {
  const url = `${base}/files/${encodeURIComponent(file.name)}?mtimeMs=${Math.round(file.lastModified)}`
  for (let tries = 1; ; tries++) {
    try {
      return await put(url, file, onProgress, signal)
    } catch (error) {
      if (!isPassing(error) || tries === MAX_TRIES) throw error
    }
    await checkReadable(file)
    await persistently(() => get(`${base}/about`, signal), signal)
  }
}

/** Unlike fetch, XMLHttpRequest reports the progress of an upload. */
function put(url: string, file: File, ...[onProgress, signal]: Parameters<Send>): Promise<void> {
  return new Promise((resolve, reject) => {
    const request = new XMLHttpRequest()
    request.open('PUT', url)
    request.upload.addEventListener('progress', ({ loaded }) => onProgress(loaded))
    request.addEventListener('loadend', () => {
      if (request.status === 204) return resolve()
      reject(signal.aborted ? new Error(CANCELED) : errorOf(request.status, request.responseText))
    })
    signal.addEventListener('abort', () => request.abort())
    request.send(file)
  })
}

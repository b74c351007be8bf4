/**
 * Previews an image, video, audio file, PDF or text. The content cannot run scripts: the server sandboxes it, and text
 * is shown as plain text.
 */
import type { JSX } from 'preact'
import { useEffect, useState } from 'preact/hooks'
import { ask } from './api.js'
import { bytes } from './format.js'
import { Icon } from './icons.js'
import { isPicture } from './rows.js'

const VIDEO = /\.(mp4|m4v|webm|mov)$/i
const AUDIO = /\.(mp3|m4a|ogg|opus|flac|wav)$/i
/** Only this much of a text file is shown. */
const MAX_TEXT_BYTES = 512 << 10
const MAX_PDF_BYTES = 200e6

export interface Shown {
  name: string
  size: number
  url: string
}

export function Preview({ file, small = false }: { file: Shown; small?: boolean }): JSX.Element {
  const { name, url, size } = file
  if (isPicture(name)) return <img class="preview" src={url} alt={name} />
  if (VIDEO.test(name)) return <video class="preview" src={url} controls preload="metadata" aria-label={name} />
  if (AUDIO.test(name)) return <audio class="preview" src={url} controls preload="metadata" aria-label={name} />
  if (/\.pdf$/i.test(name) && size <= MAX_PDF_BYTES && !small) return <Pdf file={file} />
  return <Text file={file} />
}

/**
 * The browser's PDF viewer does not start in a sandbox. It gets a blob instead, whose type is PDF whatever the content
 * is.
 */
function Pdf({ file: { url, name } }: { file: Shown }): JSX.Element {
  const [address, set] = useState('')
  useEffect(() => {
    let made = ''
    let isOver = false
    void ask('GET', url).then(
      async (answer) => {
        const content = await answer.arrayBuffer()
        if (!isOver) set((made = URL.createObjectURL(new Blob([content], { type: 'application/pdf' }))))
      },
      () => {},
    )
    return () => {
      isOver = true
      URL.revokeObjectURL(made)
    }
  }, [url])
  return address ? <iframe class="preview pdf" src={address} title={name} /> : <p class="quiet">Loading…</p>
}

export async function readText({ url, size }: Pick<Shown, 'url' | 'size'>): Promise<string | undefined> {
  if (size === 0) return ''
  const answer = await ask('GET', url, undefined, { range: `bytes=0-${MAX_TEXT_BYTES - 1}` })
  const content = new Uint8Array(await answer.arrayBuffer())
  // Detect binary files by a NUL byte, as git and grep do.
  if (content.subarray(0, 8000).includes(0)) return undefined
  return new TextDecoder().decode(content)
}

function Text({ file }: { file: Shown }): JSX.Element {
  const [text, set] = useState<string | null | undefined>(null)
  useEffect(() => {
    let isOver = false
    set(null)
    readText(file).then(
      (content) => {
        if (!isOver) set(content)
      },
      (error: Error) => {
        if (!isOver) set(error.message)
      },
    )
    return () => {
      isOver = true
    }
  }, [file.url, file.size])
  if (text === null) return <p class="quiet">Loading…</p>
  if (text === undefined)
    return (
      <p class="quiet nothing">
        <Icon name="file" size={44} />
        No preview is available for this type of file.
      </p>
    )
  return (
    <div class="preview text" tabIndex={0} role="region" aria-label={file.name}>
      <pre>{text || '(empty)'}</pre>
      {file.size > MAX_TEXT_BYTES && (
        <p class="quiet">
          Showing the first {bytes(MAX_TEXT_BYTES)} of {bytes(file.size)}.
        </p>
      )}
    </div>
  )
}

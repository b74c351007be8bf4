/** Shows a text file as plain text, as Markdown or as a table, and leads to the editor. */
import type { JSX } from 'preact'
import { useEffect, useState } from 'preact/hooks'
import { bytes } from '../format.js'
import { Icon } from '../icons.js'
import { lazy, Pending } from '../loading.js'
import { NoPreview } from '../pictures.js'
import type { PreviewProps } from '../preview-props.js'
import { drafts } from './drafts.js'
import { Editor } from './editor.js'
import { ENCODING_NAMES } from './encoding.js'
import { MAX_TEXT_BYTES, readText, type TextFile } from './read-text.js'

/** A small preview shows no more than this. */
const GLANCE_CHARS = 1000

const Markdown = lazy(async () => (await import('./markdown.js')).Markdown)
const Table = lazy(async () => (await import('./table.js')).Table)

export function TextView({ file, isSmall, mayEdit }: PreviewProps): JSX.Element {
  const { name, url } = file
  const [content, set] = useState<TextFile | Error | undefined | null>(null)
  const [isEditing, edit] = useState(mayEdit === true && drafts.has(url))
  const [showsSource, setShowsSource] = useState(false)
  useEffect(() => {
    // The editor keeps the version that it started with.
    if (isEditing) return undefined
    let isOver = false
    const show = (outcome: TextFile | Error | undefined): void => {
      if (!isOver) set(outcome)
    }
    readText(url).then(show, show)
    return () => {
      isOver = true
    }
  }, [url, file.size, file.mtimeMs, isEditing])

  if (isEditing) {
    const close = (): void => {
      set(null)
      edit(false)
    }
    return <Editor file={file} start={drafts.get(url) ?? (content as TextFile)} onClose={close} />
  }
  if (content === null || content instanceof Error) return isSmall ? <></> : <Pending error={content ?? undefined} />
  if (content === undefined) return isSmall ? <></> : <NoPreview name={name} />
  const { text, size, isCut, isValid, format } = content
  if (isSmall) return <pre class="preview text">{text.slice(0, GLANCE_CHARS)}</pre>
  const Formatted = /\.(md|markdown)$/i.test(name) ? Markdown : /\.(csv|tsv)$/i.test(name) ? Table : undefined
  return (
    <div class="document">
      <p class="actions">
        {isCut && (
          <span class="quiet">
            Showing the first {bytes(MAX_TEXT_BYTES)} of {bytes(size)}.
            {mayEdit && ' The file is too large to edit here.'}
          </span>
        )}
        {!isValid && (
          <span class="quiet">
            This file is not valid {ENCODING_NAMES[format.encoding]}, so some characters are shown as {'\uFFFD'}.
            {mayEdit && !isCut && ' It cannot be edited here.'}
          </span>
        )}
        {Formatted && (
          <button type="button" aria-pressed={showsSource} onClick={() => setShowsSource(!showsSource)}>
            <Icon name="code" />
            Plain text
          </button>
        )}
        {mayEdit && !isCut && isValid && (
          <button type="button" onClick={() => edit(true)}>
            <Icon name="rename" />
            Edit
          </button>
        )}
      </p>
      <div class="preview text" tabIndex={0} role="group" aria-label={`Contents of ${name}`}>
        {text === '' ? (
          <p class="quiet">This file is empty.</p>
        ) : Formatted && !showsSource ? (
          <Formatted text={text} url={url} />
        ) : (
          <pre>{text}</pre>
        )}
      </div>
    </div>
  )
}

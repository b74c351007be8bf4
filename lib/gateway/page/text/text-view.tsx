/** Shows a text file as plain text, as Markdown or as a table, and leads to the editor. */
import type { JSX } from 'preact'
import { useMemo, useState } from 'preact/hooks'
import { bytes } from '../format.js'
import { Icon } from '../icons.js'
import { useLoad } from '../loader.js'
import { lazy, Pending } from '../loading.js'
import { NoPreview } from '../pictures.js'
import { placeOf } from '../places.js'
import type { PreviewProps } from '../preview-props.js'
import { draftAt, followDrafts, originAt, type Origin } from './drafts.js'
import { Editor } from './editor.js'
import { convert, ENCODING_NAMES } from './encoding.js'
import { LEGACY_ENCODINGS } from './legacy-encodings.js'
import { MAX_TEXT_BYTES, readText, type TextFile } from './read-text.js'

/** A small preview shows no more than this. */
const GLANCE_CHARS = 1000

const Markdown = lazy(async () => (await import('./markdown.js')).Markdown)
const Table = lazy(async () => (await import('./table.js')).Table)

export function TextView({ file, isSmall, mayEdit }: PreviewProps): JSX.Element {
  const { name, url } = file
  const place = placeOf(url)
  const [draft, edit] = useState(mayEdit ? draftAt(place) : undefined)
  const [showsSource, setShowsSource] = useState(false)
  const [label, setLabel] = useState('')
  const load = async (signal: AbortSignal): Promise<{ read: TextFile | undefined; origin?: Origin | undefined }> => {
    if (mayEdit) await followDrafts(signal)
    const [read, origin] = await Promise.all([readText(url, signal), mayEdit ? originAt(place, signal) : undefined])
    if (mayEdit && draftAt(place) && !signal.aborted) edit(draftAt(place))
    return { read, origin }
  }
  // The editor keeps the version that it started with.
  const { value, error } = useLoad(draft ? undefined : url, load, { dependsOn: `${file.size} ${file.mtimeMs}` })
  const read = value?.read
  const mayConvert = read !== undefined && !read.isValid && !read.format.hasBom
  const content = useMemo(
    () => (read && mayConvert && label ? { ...read, ...convert(read.bytes, read.isCut, label) } : read),
    [read, label],
  )

  if (draft) return <Editor draft={draft} onClose={() => edit(undefined)} />
  if (!value) return isSmall ? <></> : <Pending error={error} />
  if (!content) return isSmall ? <></> : <NoPreview name={name} />
  const { text, size, isCut, isValid, format, convertedFrom } = content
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
            This file is not valid {convertedFrom ?? ENCODING_NAMES[format.encoding]}, so some characters are shown as{' '}
            {'\uFFFD'}.{mayEdit && !isCut && !mayConvert && ' It cannot be edited here.'}
          </span>
        )}
        {mayConvert && (
          <select aria-label="Encoding" value={label} onChange={(event) => setLabel(event.currentTarget.value)}>
            <option value="">Choose its encoding…</option>
            {LEGACY_ENCODINGS.map(([one, script]) => (
              <option value={one} key={one}>
                {script} ({one})
              </option>
            ))}
          </select>
        )}
        {Formatted && (
          <button type="button" aria-pressed={showsSource} onClick={() => setShowsSource(!showsSource)}>
            <Icon name="code" />
            Plain text
          </button>
        )}
        {mayEdit && !isCut && isValid && (
          <button type="button" onClick={() => edit({ base: content, ...value.origin!, text })}>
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

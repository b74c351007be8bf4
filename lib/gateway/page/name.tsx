/** A file name on one line. A name that does not fit loses its middle, because its end often tells files apart. */
import type { JSX } from 'preact'

/** The extension, and the characters before it. */
const END = /(\P{M}\p{M}*){4}(\.\w{1,5})?$/u
const MIN_SPLIT_CHARS = 13

export function Name({ text: name }: { text: string }): JSX.Element {
  const text = name.replace(/\p{Cc}/gu, '\uFFFD')
  const at = text.length < MIN_SPLIT_CHARS ? text.length : (END.exec(text)?.index ?? text.length)
  return (
    <span class="file-name" dir="auto" title={text}>
      {at === text.length ? (
        <span>{text}</span>
      ) : (
        <>
          {/* Screen readers and the browser's search would see two words in the two parts. */}
          <span class="whole">{text}</span>
          <span aria-hidden="true" data-text={text.slice(0, at)} />
          <span aria-hidden="true" data-text={text.slice(at)} class="end" />
        </>
      )}
    </span>
  )
}

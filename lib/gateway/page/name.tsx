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
      <span>{text.slice(0, at)}</span>
      {at < text.length && <span class="end">{text.slice(at)}</span>}
    </span>
  )
}

/** Shows two versions side by side or, for text, their differences. */
import type { JSX } from 'preact'
import { Dialog } from './dialog.js'
import { bytes, exactly } from './format.js'
import { Icon } from './icons.js'
import type { Item } from './listing.js'
import { useLoad } from './loader.js'
import { codeFrom } from './loading.js'
import { hasThumbnail, type Shown } from './pictures.js'
import { urlOf } from './places.js'
import { Preview } from './preview.js'
import { readText } from './text/read-text.js'
import type { Version } from './types.js'

const MAX_LINES = 20_000

export function Compare({
  item,
  then,
  onClose,
  onRestore,
}: {
  item: Item
  then: Version
  onClose(): void
  onRestore?(): void
}): JSX.Element {
  const old: Shown = {
    name: item.name,
    size: then.size ?? 0,
    mtimeMs: then.timeMs,
    url: `${urlOf(item.place)}?version=${then.version}`,
  }
  return (
    <Dialog title={item.name} onClose={onClose} wide>
      <Pair
        left={{ title: exactly(then.timeMs), file: old }}
        {...(item.deletedMs === undefined && { right: { title: 'Now', file: item } })}
      />
      <footer>
        <button type="button" onClick={onClose}>
          Close
        </button>
        <a class="button" href={old.url} download={item.name}>
          <Icon name="download" />
          Download this version
        </a>
        {onRestore && (
          <button type="button" class="primary" onClick={onRestore}>
            <Icon name="undo" />
            Restore this version
          </button>
        )}
      </footer>
    </Dialog>
  )
}

export interface Half {
  title: string
  file: Shown
}

export function Pair({ left, right }: { left: Half; right?: Half }): JSX.Element {
  const mayBeText = right && !hasThumbnail(left.file.name) && !/\.(bmp|pdf|mp3|wav)$/i.test(left.file.name)
  // If this fails, the previews say why.
  const { value: parts } = useLoad(mayBeText ? `${left.file.url} ${right.file.url}` : undefined, async (signal) => {
    const [before, now] = await Promise.all([readText(left.file.url, signal), readText(right!.file.url, signal)])
    // Invalid bytes all look the same, so a comparison could hide a difference.
    if (!before?.isValid || !now?.isValid || before.text.split('\n', MAX_LINES).length === MAX_LINES) return []
    return (await codeFrom(import('diff'))).diffLines(before.text, now.text)
  })
  if (right && parts && parts.some(({ added, removed }) => added || removed)) {
    return <Differences parts={parts} removed={`Only in: ${left.title}`} added={`Only in: ${right.title}`} />
  }
  return (
    <div class="pair">
      {[left, ...(right ? [right] : [])].map(({ title, file }) => (
        <figure key={file.url}>
          <figcaption>
            {title}
            <span class="quiet">{bytes(file.size)}</span>
          </figcaption>
          <Preview file={file} />
        </figure>
      ))}
    </div>
  )
}

export interface Part {
  value: string
  added?: boolean
  removed?: boolean
}

export function Differences({ parts, ...legend }: { parts: Part[]; removed: string; added: string }): JSX.Element {
  return (
    <div class="preview text difference" tabIndex={0} role="region" aria-label="Differences">
      <p class="quiet">
        <del>{legend.removed}</del> <ins>{legend.added}</ins>
      </p>
      <pre>
        {parts.map(({ value, added, removed }, i) =>
          added ? (
            <ins key={i}>{value}</ins>
          ) : removed ? (
            <del key={i}>{value}</del>
          ) : (
            <span key={i}>{shortened(value)}</span>
          ),
        )}
      </pre>
    </div>
  )
}

/** Shortens unchanged text to the lines of context around the changes. */
function shortened(text: string): string {
  const lines = text.split('\n')
  return lines.length > 12
    ? [...lines.slice(0, 4), `   … ${lines.length - 8} unchanged lines …`, ...lines.slice(-4)].join('\n')
    : text
}

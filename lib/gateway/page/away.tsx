/** "While you were away": what dfs did by itself when devices met. */
import type { JSX } from 'preact'
import { queryOf } from './api.js'
import { dayAndTime, plural } from './format.js'
import { Icon } from './icons.js'
import { ItemLine } from './item-line.js'
import { useLoaded } from './loader.js'
import type { MergeSummary } from './types.js'

/** Without `onUndo`, it has no buttons. */
export function Away({ onUndo }: { onUndo: ((id: string) => void) | undefined }): JSX.Element {
  const summaries = useLoaded<MergeSummary[]>(queryOf('mergeSummaries'), { followsDrive: true }).value ?? []
  return (
    <>
      {summaries.map(({ startMs, endMs, lines }) => (
        <section key={startMs}>
          <h2>While you were away · {dayAndTime(endMs)}</h2>
          <ul class="cards">
            {lines.map(({ kind, text, why, items, count, id }) => (
              <li key={kind}>
                <details>
                  <summary>
                    <Icon name="time" />
                    <span>
                      <strong>{text}</strong>
                      <span class="quiet">{why}</span>
                    </span>
                    <Icon name="next" size={16} />
                  </summary>
                  <ul class="items">
                    {items.map((item) => (
                      <ItemLine item={item} key={item.path} />
                    ))}
                    {count > items.length && <li class="quiet">and {plural(count - items.length, 'other item')}</li>}
                  </ul>
                </details>
                {onUndo && id !== null && (
                  <button type="button" onClick={() => onUndo(id)}>
                    Undo
                  </button>
                )}
              </li>
            ))}
          </ul>
        </section>
      ))}
    </>
  )
}

/** A text area turns all line endings into LF. This puts them back after an edit. */
import { diffArrays } from 'diff'

const DIFF_MS = 1000
const ANY_NEWLINE = /\r\n?|\n/g

/** Each line keeps its ending, because the difference matters in a patch or a CSV file. New lines get `newline`. */
export function withEndingsOf(former: string, text: string, newline: string): string {
  const [lines, endings] = [text.split('\n'), former.match(ANY_NEWLINE) ?? []]
  const byPosition = [{ count: lines.length, added: false, removed: false }]
  const kept: string[] = []
  let [read, removed] = [0, 0]
  for (const change of diffArrays(former.split(ANY_NEWLINE), lines, { timeout: DIFF_MS }) ?? byPosition) {
    // A line that was edited appears as removed and then added.
    const from = change.added ? read - removed : read
    if (!change.added) read += change.count
    removed = change.removed ? change.count : 0
    for (let at = from; !change.removed && at < from + change.count; at++) {
      const ending = (at < read && endings.at(at)) || newline
      // An LF right after a CR would not be a line of its own.
      kept.push(ending === '\n' && kept.at(-1) === '\r' && lines[kept.length] === '' ? '\r' : ending)
    }
  }
  return lines.map((line, i) => (i < lines.length - 1 ? line + kept[i] : line)).join('')
}

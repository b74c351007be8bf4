/** Shows CSV as a table, with its first row as the header. The delimiter is detected. */
import Papa from 'papaparse'
import type { JSX } from 'preact'
import { useMemo } from 'preact/hooks'
import { number } from '../format.js'

const MAX_ROWS = 1000
const MAX_COLUMNS = 50
/** Excel takes the delimiter from such a first line. */
const SEPARATOR_LINE = /^"?sep=(.)"?\n/i
const NUMBER = /^[-+]?[\d.,]*\d ?[%€$£]?$/

export function Table({ text }: { text: string; url: string }): JSX.Element {
  const all = useMemo(() => {
    const [line = '', delimiter] = SEPARATOR_LINE.exec(text) ?? []
    return Papa.parse<string[]>(text.slice(line.length), { skipEmptyLines: true, ...(delimiter && { delimiter }) }).data
  }, [text])
  const [header = [], ...rows] = all.slice(0, MAX_ROWS + 1)
  const width = Math.max(header.length, ...rows.map((row) => row.length))
  const columns = Array.from({ length: Math.min(width, MAX_COLUMNS) }, (_, i) =>
    rows.every((row) => !row[i] || NUMBER.test(row[i])) ? 'right' : '',
  )
  const limits = [
    all.length > MAX_ROWS + 1 && `${number(MAX_ROWS)} rows`,
    width > MAX_COLUMNS && `${MAX_COLUMNS} columns`,
  ].filter(Boolean)
  return (
    <>
      {limits.length > 0 && <p class="quiet">Showing the first {limits.join(' and ')}.</p>}
      <table class="csv">
        <thead>
          <tr>
            {columns.map((alignment, i) =>
              header[i] ? (
                <th class={alignment} key={i}>
                  {header[i]}
                </th>
              ) : (
                <td key={i} />
              ),
            )}
          </tr>
        </thead>
        <tbody>
          {rows.map((row, n) => (
            <tr key={n}>
              {columns.map((alignment, i) => (
                <td class={alignment} key={i}>
                  {row[i]}
                </td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
    </>
  )
}

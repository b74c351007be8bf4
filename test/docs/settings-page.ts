/**
 * Generates the tables of docs/reference/settings.md from the definitions in the code. To update the page, build and
 * run `node dist/test/docs/settings-page.js`.
 */
import { readFileSync, writeFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { SETTINGS } from '../../lib/tree/settings.js'

export const SETTINGS_PAGE = fileURLToPath(new URL('../../../docs/reference/settings.md', import.meta.url))

/** The rows of each table, starting with its headings, by the name in its marker. */
const TABLES: Record<string, string[][]> = {
  'drive-settings': [
    ['name', 'default', 'meaning'],
    ...Object.entries(SETTINGS).map(([name, rule]) => [code(name), code(rule.default), rule.about]),
  ],
}

/** Returns the page with current tables between its markers. Throws if the markers of a table are missing. */
export function withCurrentTables(page: string): string {
  for (const [name, rows] of Object.entries(TABLES)) {
    const [begin, end] = [`<!-- begin generated: ${name} -->\n`, '<!-- end generated -->']
    const from = page.indexOf(begin)
    const to = page.indexOf(end, from)
    if (from < 0 || to < 0) throw new Error(`the page has no markers for the table ${name}`)
    page = `${page.slice(0, from)}${begin}\n${markdownTable(rows)}\n\n${page.slice(to)}`
  }
  return page
}

function markdownTable([headings, ...rows]: string[][]): string {
  const line = (cells: string[]): string => `| ${cells.map((cell) => cell.replaceAll('|', '\\|')).join(' | ')} |`
  return [line(headings), `${'|---'.repeat(headings.length)}|`, ...rows.map(line)].join('\n')
}

function code(text: string): string {
  return `\`${text}\``
}

if (process.argv[1] === fileURLToPath(import.meta.url)) {
  writeFileSync(SETTINGS_PAGE, withCurrentTables(readFileSync(SETTINGS_PAGE, 'utf8')))
}

/** Checks the links within the manual, and the references to it in the source code. */
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import test from 'brittle'
import { anchorFor, anchorsOf, relativeLinks } from '../docs/links.js'
import { REPOSITORY } from '../helpers/run.js'

const PAGES = [
  'README.md',
  'CHANGELOG.md',
  'CONTRIBUTING.md',
  ...filesBelow('docs').filter((file) => file.endsWith('.md')),
]
/** Files that are not written by hand, or that belong to released versions or to other programs. */
const NOT_SOURCE = /^test\/fixtures\/|^\.ci\/(?:programs|recent-git)\/|\/(?:node_modules|build)\/|\.(?:md|png|node|gz)$/
/** Matches `docs/PAGE.md`, with `#anchor` or `, "Heading"`. The heading may be on the next line of a comment. */
const REFERENCE = /(?<![\w/.-])(docs\/[\w/-]+\.md)(?:#([\w-]+)|,[\s*/]+"([^"]+)")?/g

/** Paths are relative to the repository. */
function filesBelow(folder: string): string[] {
  return readdirSync(join(REPOSITORY, folder), { withFileTypes: true }).flatMap((entry) => {
    const path = join(folder, entry.name)
    return entry.isDirectory() ? filesBelow(path) : entry.isFile() ? [path] : []
  })
}

function read(file: string): string {
  return readFileSync(join(REPOSITORY, file), 'utf8')
}

function linksOf(page: string): { target: string; file: string; anchor?: string }[] {
  return relativeLinks(read(page)).map((target) => {
    const [path, anchor] = target.split('#').map(decodeURIComponent)
    return { target, file: path === '' ? page : join(dirname(page), path), anchor }
  })
}

function exists(file: string, anchor?: string): boolean {
  if (file.startsWith('..') || !existsSync(join(REPOSITORY, file))) return false
  return anchor === undefined || !file.endsWith('.md') || anchorsOf(read(file)).has(anchor)
}

test('links are found in prose, but not in code', (t) => {
  const page = [
    '[one](a.md#b), ![two](c.png "title"), [`three`](#d), [on two',
    'lines](e.md), <img alt="" src="f.png">, [outside](https://example.com/), `[code](no.md)`',
    '```sh',
    '[block](no.md)',
    '```',
    '[name]: g.md',
  ].join('\n')
  t.alike(relativeLinks(page), ['a.md#b', 'c.png', '#d', 'e.md', 'f.png', 'g.md'])
})

test('headings get the anchors that GitHub gives them', (t) => {
  const page = '# The `.env` file\n## Limits\n```sh\n# a comment\n```\n### Limits\n## [Close-to-open](a.md), again?\n'
  t.alike([...anchorsOf(page)], ['the-env-file', 'limits', 'limits-1', 'close-to-open-again'])
})

test('every relative link, image and anchor in the manual exists', (t) => {
  const broken = PAGES.flatMap((page) =>
    linksOf(page)
      .filter(({ file, anchor }) => !exists(file, anchor))
      .map(({ target }) => `${page}: ${target}`),
  )
  t.alike(broken, [])
})

test('every page can be reached from the README', (t) => {
  const reached = new Set(['README.md'])
  for (const page of reached) {
    for (const { file } of linksOf(page)) if (PAGES.includes(file)) reached.add(file)
  }
  const unreachable = PAGES.filter((page) => !reached.has(page))
  t.alike(unreachable, [])
})

test('every page and section that the source code refers to exists', (t) => {
  const sources = ['bin', 'lib', 'mount', 'test', '.ci', 'docs/examples'].flatMap(filesBelow)
  const references = sources
    .filter((source) => !NOT_SOURCE.test(source) && source !== 'test/unit/docs-links.test.ts')
    .flatMap((source) => [...read(source).matchAll(REFERENCE)].map((match) => ({ source, match })))
  const broken = references
    .filter(({ match: [, file, anchor, heading] }) => {
      return !exists(file, heading ? anchorFor(heading.replace(/\n[\s*/]*/g, ' ')) : anchor)
    })
    .map(({ source, match }) => `${source}: ${match[0]}`)
  t.ok(references.length > 0)
  t.alike(broken, [])
})

/** The rows of the tables in deleting.md that have so many cells. */
function rowsAboutDeleting(width: number): string[][] {
  return read('docs/internals/deleting.md')
    .split('\n')
    .map((line) => line.split(' | '))
    .filter((cells) => cells.length === width && cells.at(-1) !== 'test |')
}

function namesTest(cell: string): boolean {
  const [, file, title] = /^`(.+?)`: "(.+)" \|$/.exec(cell) ?? []
  if (!exists(`test/${file}.test.ts`)) return false
  const source = read(`test/${file}.test.ts`)
  const templates = [...source.matchAll(/test\(`([^`$]+)\$\{/g)]
  return source.includes(title) || templates.some(([, start]) => title.startsWith(start))
}

test('every place that deletes data names its code and its test', (t) => {
  const rows = rowsAboutDeleting(4)
  const broken = rows.filter(([, code, , named]) => !exists(code.slice(1, -1)) || !namesTest(named))
  t.ok(rows.length > 0)
  t.alike(broken, [])
})

test('every claim of safety names its test', (t) => {
  const rows = rowsAboutDeleting(3)
  const broken = rows.filter(([, , named]) => !namesTest(named))
  t.ok(rows.length > 0)
  t.alike(broken, [])
})

test('each section of the threat model names tests, and they exist', (t) => {
  const testsIn = (text: string): string[] =>
    [...text.matchAll(/`((?:unit|network|posix|crash|order|gateway|sim|properties)\/[\w-]+)`/g)].map(([, name]) => name)
  const page = read('docs/internals/threat-model.md')
  const sections = page.split(/^#{2,3} /m).slice(1)
  t.alike(
    sections.filter((section) => testsIn(section).length === 0).map((section) => section.split('\n')[0]),
    [],
  )
  t.alike(
    testsIn(page).filter((name) => !exists(`test/${name}.test.ts`)),
    [],
  )
})

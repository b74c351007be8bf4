/** The parsers with which the page shows text files. They are bundled for Node, so no browser is needed. */
import test, { type Assert } from 'brittle'
import { build, stop } from 'esbuild'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { textOf } from '../helpers/fuzzing.js'
import fc from '../helpers/properties.js'
import { REPOSITORY } from '../helpers/run.js'
import { scratchDir } from '../helpers/scratch.js'

interface Element {
  type: string
  props: { children?: unknown; href?: string; src?: string }
}

interface Decoded {
  text: string
  isValid: boolean
}

interface Parsers {
  rendered(text: string, url: string): Element
  decode(bytes: Uint8Array, isCut: boolean): Decoded | undefined
  encode(decoded: Decoded): Uint8Array
}

const FILE = '/files/notes/a.md'

async function load(t: Assert): Promise<Parsers> {
  const outfile = join(scratchDir(t), 'parsers.mjs')
  await build({
    stdin: {
      contents: `export { rendered } from './markdown.tsx'; export { decode, encode } from './encoding.ts'`,
      resolveDir: join(REPOSITORY, 'lib/gateway/page/text'),
    },
    banner: { js: `const location = new URL('http://drive.invalid/'), addEventListener = () => {};` },
    bundle: true,
    format: 'esm',
    jsx: 'automatic',
    jsxImportSource: 'preact',
    outfile,
  }).finally(stop)
  return import(pathToFileURL(outfile).href) as Promise<Parsers>
}

function elementsIn(node: unknown): Element[] {
  if (Array.isArray(node)) return node.flatMap(elementsIn)
  return node instanceof Object ? [node as Element, ...elementsIn((node as Element).props.children)] : []
}

test('any Markdown yields only harmless elements, and any bytes can be decoded', async (t) => {
  const { rendered, decode } = await load(t)
  const marks = ['*', '_', '`', '~~', '[a]', '![a]', '(', ')', ': ', '> ', '- ', '1. ', '|a', '|-', '\n', '\n\n', ' ']
  const targets = ['javascript:a', '//other.invalid/a', '../../a', '%', 'a', '<script>', '&#0;', 'http://a.invalid']
  const text = textOf([...marks, ...targets, ...targets.flatMap((target) => [`[a](${target})`, `![a](${target})`])], 30)
  const isHarmless = ({ type, props: { href = '#', src = '/files/' } }: Element) =>
    !/script|style|frame/.test(type) && /^(#|https?:\/\/|mailto:)/.test(href) && src.startsWith('/files/')
  const markdown = fc.property(text, (text) => {
    const elements = elementsIn(rendered(text, FILE))
    return elements.every(isHarmless) && elements.length <= 2 * text.length + 1
  })
  await fc.assert(markdown, { numRuns: 1000 })
  const bytes = fc.array(fc.constantFrom(0, 10, 13, 0x61, 0xc3, 0xa4, 0xd8, 0xfe, 0xff), { maxLength: 20 })
  const decoding = fc.property(bytes, fc.boolean(), (bytes, isCut) => {
    const text = decode(Uint8Array.from(bytes), isCut)?.text ?? ''
    return text.length <= bytes.length && !/[\r\0]/.test(text)
  })
  await fc.assert(decoding, { numRuns: 1000 })
  t.pass()
})

test('a file that may be edited is saved with the same bytes', async (t) => {
  const { decode, encode } = await load(t)
  const marks = fc.constantFrom([], [0xef, 0xbb, 0xbf], [0xff, 0xfe], [0xfe, 0xff])
  const pieces = fc.constantFrom(
    [10],
    [13],
    [13, 10],
    [0x61],
    [0x61, 0],
    [0xc3, 0xa4],
    [0xe4],
    [0xd8],
    [0xef, 0xbf, 0xbd],
  )
  const met = new Set<string>()
  const saving = fc.property(fc.array(marks, { maxLength: 2 }), fc.array(pieces, { maxLength: 6 }), (start, rest) => {
    const bytes = Buffer.from([...start, ...rest].flat())
    const decoded = decode(bytes, false)
    if (!decoded) return true
    met.add(decoded.isValid ? 'valid' : 'invalid')
    return decoded.isValid === bytes.equals(encode(decoded))
  })
  await fc.assert(saving, { numRuns: 2000 })
  t.is(met.size, 2)
})

test('an edit keeps the ending of every line', async (t) => {
  const { decode, encode } = await load(t)
  const edited = (raw: string, edit: (text: string) => string): string => {
    const decoded = decode(Buffer.from(raw), false)!
    return Buffer.from(encode({ ...decoded, text: edit(decoded.text) })).toString()
  }
  const table = 'id\r\n"a\nb"\r\n1%\r2%\n'
  t.is(
    edited(table, (text) => `top\n${text.replace('"a', '"c')}end`),
    'top\r\nid\r\n"c\nb"\r\n1%\r2%\nend',
  )
  t.is(
    edited('a\rb\n', (text) => text.replace('b', '\nb')),
    'a\r\rb\n',
  )
})

test('Markdown cannot multiply the work or the memory', async (t) => {
  const { rendered } = await load(t)
  const table = `${'|a'.repeat(250)}\n${'|-'.repeat(250)}\n${'a\n'.repeat(250)}\n`
  t.is(rendered(table.repeat(600), FILE).type, 'pre', 'tables with missing cells')
  t.is(rendered(`${'*a '.repeat(10_000)}${'a* '.repeat(10_000)}`, FILE).type, 'pre', 'nested emphasis')
  const links = `[a]: ${'a'.repeat(500_000)}\n\n${'[a] '.repeat(50_000)}`
  t.is(elementsIn(rendered(links, FILE)).length, 2, 'many links to one long target')
})

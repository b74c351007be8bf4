/** Seeded fuzzing of the parsers of the HTTP and WebDAV servers: each input is understood or refused. */
import test from 'brittle'
import { isDfsError } from '../../lib/errors.js'
import { conditionOf, rangeIn } from '../../lib/gateway/content.js'
import { createToken } from '../../lib/gateway/tokens.js'
import { parseIf } from '../../lib/gateway/webdav/if-header.js'
import { timeoutIn } from '../../lib/gateway/webdav/locks.js'
import { parseXml, type Element } from '../../lib/gateway/xml.js'
import { httpNode } from '../helpers/http.js'
import { random } from '../helpers/tree.js'
import { davNode, fill, LOCK, setting } from '../helpers/webdav.js'

const PIECES = [
  ...'<>/="\'&;:()[],-*%#?\\ \t.0é',
  '%00',
  '%ff',
  '%2F',
  '..',
  '9'.repeat(30),
  '-1',
  'Not',
  'W/',
  'xmlns',
  'xml:',
  'constructor:',
  '__proto__',
  '&#0;',
  '&#x10ffff;',
  '&#10;',
  '<![CDATA[',
  ']]>',
  '<!--',
  '<?',
  '<a>',
  '</a>',
  '<a/>',
]
const DOCUMENTS = [
  LOCK,
  '<?xml version="1.0"?><D:propfind xmlns:D="DAV:"><D:prop><D:getetag/><x xmlns="urn:x"/></D:prop></D:propfind>',
  setting('<W:a A:b="c" xml:lang="en">text &amp; <b>more</b></W:a><lastmodified>1</lastmodified>'),
]
const HEADERS: Record<string, string[]> = {
  if: ['(<urn:uuid:1> ["a"]) (Not <DAV:no-lock>)', '<http://localhost/d/a> (Not [W/"a"])'],
  depth: ['0', '1', 'infinity'],
  timeout: ['Second-600, Infinite'],
  overwrite: ['T', 'F'],
  range: ['bytes=0-4', 'bytes=-3', 'bytes=2-'],
  'if-range': ['"a"'],
  'if-match': ['*'],
  'if-none-match': ['W/"a", "b"'],
  'if-modified-since': ['Sat, 01 Jan 2022 10:00:00 GMT'],
  'x-oc-mtime': ['1000'],
  'content-type': ['text/xml; a="b"'],
  'repr-digest': ['sha-256=:a:'],
  'lock-token': ['<urn:uuid:1>'],
}
const TUS: Record<string, string[]> = {
  'upload-length': ['4'],
  'upload-offset': ['0'],
  'upload-metadata': ['filename Zg==,a'],
  'upload-defer-length': ['1'],
  'upload-concat': ['partial'],
  'x-http-method-override': ['PATCH'],
  forwarded: ['host=a;proto=https'],
}

class Fuzzer {
  readonly next: () => number

  constructor(seed: number) {
    this.next = random(seed)
  }

  pick<T>(choices: readonly T[]): T {
    return choices[Math.floor(this.next() * choices.length)]
  }

  /** One of the samples, with up to three random insertions or replacements. */
  mutate(samples: readonly string[]): string {
    let text = this.pick(samples)
    for (let n = this.pick([0, 0, 1, 1, 2, 3]); n > 0; n--) {
      const at = Math.floor(this.next() * (text.length + 1))
      text = text.slice(0, at) + this.pick(['', ...PIECES]) + text.slice(at + this.pick([0, 0, 1, 5]))
    }
    return text
  }

  headers(samples: Record<string, string[]>, share: number): Record<string, string> {
    const chosen = Object.entries(samples).filter(() => this.next() < share)
    return Object.fromEntries(chosen.map(([name, values]) => [name, this.mutate(values)]))
  }

  target(samples: readonly string[]): string {
    return `/${this.mutate(samples).replace(/[^!-~]/g, encodeURIComponent)}`
  }
}

function parsed(text: string): Element | undefined {
  try {
    return parseXml(Buffer.from(text))
  } catch (error) {
    if (isDfsError(error, 'EINVAL')) return undefined
    throw error
  }
}

test('XML is refused, or is kept in a form that reads back the same', (t) => {
  const fuzzer = new Fuzzer(1)
  const inputs = Array.from({ length: 5000 }, () => fuzzer.mutate(DOCUMENTS))
  t.alike(
    inputs.filter((text) => {
      const outer = parsed(text)?.outer
      return outer !== undefined && parsed(outer)?.outer !== outer
    }),
    [],
  )
  for (const text of ['<a/><b/>', '<constructor:a/>', '<a:1 xmlns:a="a"/>', '<xml:a/>']) t.absent(parsed(text), text)
})

test('a WebDAV response is bounded by the size of its request', async (t) => {
  const node = await davNode(t)
  const names = Array.from({ length: 5000 }, (_, i) => `<a${i}/>`).join('')
  const long = `xmlns="urn:${'n'.repeat(20_000)}"`
  const requests = [
    ['PROPFIND', `<D:propfind xmlns:D="DAV:" ${long}><D:prop>${names}</D:prop></D:propfind>`],
    ['PROPPATCH', setting(`<a ${long}>${names}</a>`)],
    ['PROPPATCH', setting(`<a>${'x'.repeat(50_000)}</a>`)],
    ['PROPFIND', `<propfind xmlns="DAV:"><prop>${'<a/>'.repeat(20_000)}</prop></propfind>`],
    ['LOCK', LOCK.replace('</lockinfo>', `<owner ${long}>${'<a/>'.repeat(999)}</owner></lockinfo>`)],
  ]
  for (const [method, body] of requests) t.ok((await node.ask(method, '/', { body })).body.length < body.length, method)
  t.alike(node.faults, [])
})

test('ranges lie within the file, timeouts within their limits, and conditions never throw', (t) => {
  const fuzzer = new Fuzzer(2)
  const wrong: string[] = []
  for (let i = 0; i < 10_000; i++) {
    const headers = fuzzer.headers(HEADERS, 1)
    const size = fuzzer.pick([0, 1, 5, 2 ** 40])
    const range = rangeIn(headers.range, size)
    const isInside = typeof range !== 'object' || (range.from >= 0 && range.from < range.to && range.to <= size)
    if (!isInside) wrong.push(headers.range)
    const seconds = timeoutIn(headers.timeout)
    if (!(seconds >= 1 && seconds <= 7 * 86_400)) wrong.push(headers.timeout)
    if (parseIf(headers.if)?.some(({ conditions }) => conditions.length === 0)) wrong.push(headers.if)
    conditionOf(headers, '"a"', fuzzer.pick([0, -9e18, 9e18]), i % 2 === 0)
  }
  t.alike(wrong, [])
})

test('no WebDAV request is answered with a fault', async (t) => {
  const node = await davNode(t)
  const fuzzer = new Fuzzer(3)
  const methods = ['GET', 'HEAD', 'PUT', 'DELETE', 'MKCOL', 'COPY', 'MOVE', 'PROPFIND', 'PROPPATCH', 'LOCK', 'UNLOCK']
  const paths = ['d', 'd/a', 'd/new', 'link/a', 'link', 'loop', 'loop/a']
  await fill(node.drive, { '/d/a': 'content', '/link': '-> d', '/loop': '-> loop' })
  const failed: string[] = []
  for (let i = 0; i < 300; i++) {
    const [method, path] = [fuzzer.pick(methods), fuzzer.target(paths)]
    const destination = fuzzer.mutate(['', 'http://localhost']) + fuzzer.target(paths)
    const headers = { ...fuzzer.headers(HEADERS, 0.12), destination }
    const body = /PUT|PROP|^LOCK/.test(method) ? fuzzer.mutate(DOCUMENTS) : ''
    const { status } = await node.ask(method, path, { headers, body })
    if (status >= 500 && status !== 502) failed.push(JSON.stringify({ method, path, headers, body, status }))
  }
  t.alike([failed, node.faults], [[], []])
})

test('no HTTP request is answered with a fault', async (t) => {
  const node = await httpNode(t)
  const fuzzer = new Fuzzer(4)
  await fill(node.drive, { '/d/a': 'content', '/link': '-> d' })
  const authorization = `Bearer ${createToken(node.access, { mayWrite: true }).secret}`
  const tus = { 'tus-resumable': '1.0.0', 'content-type': 'application/offset+octet-stream', authorization }
  const begin = { ...tus, 'upload-length': '4000', 'upload-metadata': 'filename Zg==' }
  const upload = String((await node.ask('POST', '/uploads', { headers: begin })).headers.location).slice(1)
  const files = ['files/d/a', 'files/link/b?parents=true']
  const requests: [string, string[]][] = [
    ['GET', [...files, 'archive?path=/d&path=/link', 'find?words=a&path=/d', 'api/stat?path=/d', 'files/d/a?atMs=1']],
    ['PUT', files],
    ['COPY', files],
    ['MOVE', files],
    ['POST', ['uploads?to=/d']],
    ['PATCH', [upload]],
    ['HEAD', [upload]],
  ]
  const failed: string[] = []
  for (let i = 0; i < 250; i++) {
    const [method, paths] = fuzzer.pick(requests)
    const path = fuzzer.target(paths)
    const isTus = paths[0].startsWith('upload')
    const own = isTus ? { ...begin, ...fuzzer.headers(TUS, 0.3) } : fuzzer.headers(HEADERS, 0.12)
    const headers = { ...own, authorization, destination: fuzzer.target(files) }
    const { status } = await node.ask(method, path, { headers, body: method.startsWith('P') ? 'body' : '' })
    // tus answers 501 for an extension that is not offered.
    if (status >= 500 && status !== 501) failed.push(JSON.stringify({ method, path, headers, status }))
  }
  t.alike([failed, node.faults], [[], []])
})

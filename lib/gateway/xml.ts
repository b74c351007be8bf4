/** Parses XML from clients within limits, and escapes text for XML. DTDs and custom entities are not supported. */
import { parser as saxParser, type QualifiedTag } from 'sax'
import type { Readable } from 'node:stream'
import { fail } from '../errors.js'
import { Reservation, STREAM_BYTES, tooManyUploads } from './body-memory.js'

export interface Element {
  /** The local name, without a prefix. */
  name: string
  /** Its namespace; '' for none. */
  space: string
  children: Element[]
  /** The text of the element and its descendants, without markup. */
  text: string
  /** The whole element, as self-contained XML. */
  outer: string
}

/** DeleteObjects names 1,000 keys of 1,024 bytes, which may be escaped. */
const MAX_XML_BYTES = 8 << 20
const MAX_DEPTH = 32
const MAX_ELEMENTS = 100_000
/**
 * A namespace is declared once, but `outer` and responses repeat it for each name. All repetitions together may be this
 * many times as long as the document, plus a fixed allowance.
 */
const MAX_EXPANSION = 8
const EXPANSION_ALLOWANCE_CHARS = 64 << 10
const MAX_MESSAGE_CHARS = 200
const XML_SPACE = 'http://www.w3.org/XML/1998/namespace'
const XMLNS_SPACE = 'http://www.w3.org/2000/xmlns/'
/** sax checks the characters of a name, but not where its colons are, or how the part after one begins. */
const QUALIFIED_NAME = /^(?:[^:]+:)?[^\u0300-\u036f:\d.\u00b7\u203f\u2040-][^:]*$/u

/** Reads a whole body, which should be XML or empty. Throws E2BIG above the limit, and EAGAIN if memory is short. */
export async function bodyText(body: Readable | AsyncIterable<Buffer>, limitBytes = MAX_XML_BYTES): Promise<Buffer> {
  const parts: Buffer[] = []
  let bytes = 0
  const reservation = new Reservation()
  try {
    for await (const part of body as AsyncIterable<Buffer>) {
      bytes += part.length
      if (bytes > limitBytes) throw fail('E2BIG', `the XML body exceeds the limit of ${limitBytes} bytes`)
      if (!reservation.growTo(bytes - STREAM_BYTES, 'need')) throw tooManyUploads()
      parts.push(part)
    }
    return Buffer.concat(parts)
  } finally {
    reservation.release()
  }
}

/** Returns the root, or undefined for an empty body. Throws EINVAL for invalid XML, a DTD, or an exceeded limit. */
export function parseXml(body: Buffer): Element | undefined {
  const text = decode(body)
  if (text.trim() === '') return undefined
  const parser = saxParser(true, { xmlns: true, position: false })
  const open: Element[] = []
  let root: Element | undefined
  let count = 0
  let spareChars = MAX_EXPANSION * text.length + EXPANSION_ALLOWANCE_CHARS
  const quoteSpace = (uri: string): string => {
    const quoted = escapeAttribute(uri)
    spareChars -= quoted.length
    if (spareChars < 0) throw fail('EINVAL', 'the XML body repeats long namespace names too often')
    return quoted
  }
  const takeText = (part: string): void => {
    const last = open.at(-1)
    if (!last) return
    last.text += part
    last.outer += escapeXml(part)
  }
  parser.onerror = (error) => {
    throw invalid(error.message.split('\n')[0])
  }
  parser.ondoctype = () => {
    throw fail('EINVAL', 'the XML body must not contain a DOCTYPE')
  }
  parser.onopentag = (tag) => {
    if (root && open.length === 0) throw invalid('it has more than one root element')
    if (open.length >= MAX_DEPTH || ++count > MAX_ELEMENTS)
      throw fail('EINVAL', `the XML body exceeds the limit of ${MAX_DEPTH} levels or ${MAX_ELEMENTS} elements`)
    const outer = startTag(tag, quoteSpace)
    const element: Element = { name: tag.local, space: tag.uri, children: [], text: '', outer }
    if (open.length > 0) open.at(-1)!.children.push(element)
    else root = element
    open.push(element)
  }
  parser.onclosetag = () => {
    const done = open.pop()!
    done.outer += `</${done.name}>`
    const parent = open.at(-1)
    if (!parent) return
    parent.text += done.text
    parent.outer += done.outer
  }
  parser.ontext = takeText
  parser.oncdata = takeText
  parser.write(text).close()
  return root
}

/** Each tag declares its own namespace, so that any stored fragment of a document is self-contained. */
function startTag(tag: QualifiedTag, quoteSpace: (uri: string) => string): string {
  checkName(tag)
  if (tag.uri === XML_SPACE || tag.uri === XMLNS_SPACE) throw invalid(`the namespace of ${tag.name} is reserved`)
  let text = `<${tag.local} xmlns="${quoteSpace(tag.uri)}"`
  const declared = new Set(['', 'xml'])
  for (const attribute of Object.values(tag.attributes)) {
    const { name, prefix, uri, value } = attribute
    checkName(attribute)
    if (prefix === 'xmlns') {
      // A prefix cannot stand for no namespace (XML Names, 5).
      if (name !== 'xmlns' && value === '') throw invalid('a prefix has an empty namespace')
      continue
    }
    if (!declared.has(prefix)) text += ` xmlns:${prefix}="${quoteSpace(uri)}"`
    declared.add(prefix)
    text += ` ${name}="${escapeAttribute(value)}"`
  }
  return `${text}>`
}

function checkName({ name, uri }: { name: string; uri: unknown }): void {
  if (!QUALIFIED_NAME.test(name)) throw invalid(`${name} is not a valid name`)
  // sax looks prefixes up in a plain object, where it finds `constructor` and the like.
  if (typeof uri !== 'string') throw invalid(`the prefix of ${name} is not declared`)
}

function invalid(why: string): Error {
  return fail('EINVAL', `the body is not valid XML: ${why.slice(0, MAX_MESSAGE_CHARS)}`)
}

function decode(body: Buffer): string {
  if (body[0] === 0xff && body[1] === 0xfe) return body.toString('utf16le', 2)
  if (body[0] === 0xfe && body[1] === 0xff && body.length % 2 === 0) return decode(Buffer.from(body).swap16())
  return body.toString('utf8').replace(/^\ufeff/, '')
}

/** A parser turns a tab or a newline in an attribute into a space, unless it is escaped. */
function escapeAttribute(text: string): string {
  return escapeXml(text).replace(/[\t\n]/g, (char) => `&#${char.charCodeAt(0)};`)
}

/** Characters that XML cannot represent become U+FFFD. */
export function escapeXml(text: string): string {
  if (!/[^\x20\x21\x23-\x25\x27-\x3b\x3d\x3f-\x7e]/.test(text)) return text
  // eslint-disable-next-line no-control-regex
  const valid = text.replace(/[\x00-\x08\x0b\x0c\x0e-\x1f\ufffe\uffff]/g, '\ufffd')
  return valid.replace(
    /[&<>"\r]/g,
    (char) => ({ '&': '&amp;', '<': '&lt;', '>': '&gt;', '"': '&quot;' })[char] ?? '&#13;',
  )
}

/** `<name>text</name>`. */
export function element(name: string, text: string | number | boolean): string {
  return `<${name}>${escapeXml(String(text))}</${name}>`
}

export const XML_HEAD = '<?xml version="1.0" encoding="UTF-8"?>\n'

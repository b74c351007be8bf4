/** Bodies that are read into memory: the XML documents of requests. */
import { isDfsError } from '../../errors.js'
import { bodyText, parseXml, type Element } from '../xml.js'
import { bodyOf } from './body.js'
import type { Call } from './call.js'
import { S3Error } from './errors.js'
import { Hashers } from './hashers.js'

type Asking = Pick<Call, 'request' | 'headers' | 'signed'>

/** The body, verified against its signature and checksums. */
export async function smallBody({ request, headers, signed }: Asking): Promise<Buffer> {
  const body = bodyOf(request.raw, headers, signed)
  const content = await bodyText(body.stream)
  const hashers = new Hashers(body.algorithms)
  hashers.update(content)
  body.check(content.length, hashers.digest())
  return content
}

/** The children of the root element; none if the body is empty. MalformedXML if the root has another name. */
export async function xmlBody(call: Asking, rootName: string): Promise<Element[]> {
  const content = await smallBody(call)
  let root: Element | undefined
  try {
    root = parseXml(content)
  } catch (error) {
    throw isDfsError(error, 'EINVAL') ? new S3Error('MalformedXML', error.message) : error
  }
  if (root && root.name !== rootName) throw new S3Error('MalformedXML', `the root element must be ${rootName}`)
  return root?.children ?? []
}

/** MalformedXML if an element has another name than these: the request asks for something that would be ignored. */
export function checkNames(elements: readonly Element[], names: readonly string[]): void {
  const other = elements.find(({ name }) => !names.includes(name))
  if (other) throw new S3Error('MalformedXML', `the element ${other.name.slice(0, 100)} is not supported here`)
}

export function textIn(elements: readonly Element[], name: string): string | undefined {
  return elements.find((one) => one.name === name)?.text
}

/** Reads the files of a multipart form. */
import type { FastifyRequest } from 'fastify'
import { fail } from '../errors.js'
import { VisitorError } from './strangers-files.js'

const MAX_NAME_BYTES = 255

/** Read each content before the next file. Throws USAGE if the request is no form, or has no file. */
export async function* filesIn(
  request: FastifyRequest,
): AsyncGenerator<{ name: Buffer; content: AsyncIterable<Buffer> }> {
  if (!request.isMultipart())
    throw new VisitorError('USAGE', "expected a multipart form; send one with curl -F 'file=@photo.jpg'")
  let isEmpty = true
  for await (const part of refusingMalformed(() => request.files())) {
    isEmpty = false
    yield { name: nameIn(part.filename), content: refusingMalformed<Buffer>(() => part.file) }
  }
  if (isEmpty) throw new VisitorError('USAGE', "the form contains no file; add one with curl -F 'file=@photo.jpg'")
}

/** The parser of forms throws plain errors for a malformed one, which would count as faults of the daemon. */
async function* refusingMalformed<T>(read: () => AsyncIterable<T>): AsyncGenerator<T> {
  try {
    yield* read()
  } catch (error) {
    if ((error as { statusCode?: number }).statusCode !== undefined) throw error
    throw fail('EINVAL', `the form is malformed or incomplete: ${(error as Error).message}`, error)
  }
}

/** The file name that a browser or curl sent, without its folders. Throws EINVAL unless it is a valid name. */
export function nameIn(filename: string | undefined): Buffer {
  const name = Buffer.from((filename ?? '').replace(/^.*[/\\]/s, ''))
  const text = name.toString()
  if (text === '' || text === '.' || text === '..' || text.includes('\0') || name.length > MAX_NAME_BYTES)
    throw fail('EINVAL', 'a file in the form has a missing or invalid name')
  return name
}

/** POST /upload: a form with files, as browsers and `curl -F` send it. */
import multipart from '@fastify/multipart'
import type { FastifyInstance, FastifyRequest } from 'fastify'
import type { DriveApi } from '../api.js'
import { fail, isDfsError } from '../errors.js'
import { checkScope, numbered, pathsInQuery } from './address.js'
import { join } from '../transfer/host.js'
import { pathFields } from '../util/names.js'
import { hashUrlOf, urlOf } from './answers.js'
import { Confirmation } from './confirmation.js'
import { hashOf, receive, type Received } from './incoming.js'
import { writtenAt } from './locate.js'
import type { NewFile, Placed } from './new-file.js'
import { scopedTo } from './scoped-drive.js'

/** Limits the search for a free name: `a.jpg`, then `a (1).jpg`, and so on. */
const MAX_TRIES = 10_000
const MAX_FILES = 1000
const MAX_NAME_BYTES = 255

/** The destination of an upload. */
export interface Target {
  to?: string
  replace?: boolean
}

export const targetOptions = {
  type: 'object',
  additionalProperties: false,
  properties: {
    to: { type: 'string', default: '/', description: 'The destination folder' },
    replace: { type: 'boolean', default: false, description: 'Replace an existing file with the same name' },
  },
}

export async function addUpload(app: FastifyInstance, whole: () => DriveApi): Promise<void> {
  await app.register(multipart, {
    limits: { fileSize: Infinity, files: MAX_FILES, fields: 0, headerPairs: 100 },
    throwFileSizeLimit: false,
  })

  app.post<{ Querystring: Target }>(
    '/upload',
    {
      schema: {
        summary: 'Upload files from a multipart form',
        description:
          'Returns {path, size, hash, url, hashUrl} for one file, or an array of these for several. If a file with the same name but different contents exists, the new file gets an unused name, such as `photo (1).jpg`.',
        consumes: ['multipart/form-data'],
        querystring: targetOptions,
      },
    },
    async (request, reply) => {
      if (!request.isMultipart())
        throw fail('USAGE', "expected a multipart form; send one with curl -F 'file=@photo.jpg'")
      const { replace = false } = request.query
      const drive = (): DriveApi => scopedTo(whole(), request.scope)
      const folder = await folderFor(whole(), request)
      const here = app.site.urlFor(request.headers)
      const confirmation = new Confirmation(whole())
      const files: (Placed & Received)[] = []
      for await (const part of refusingMalformed(() => request.files())) {
        const wanted = join(folder, nameIn(part.filename))
        const path = replace ? await writtenAt(drive(), wanted) : wanted
        const content = refusingMalformed(() => part.file)
        const placed = await receive(drive(), path, content, undefined, async (file, received) => {
          await confirmation.waitForContent(file, reply.raw)
          return replace ? file.place('replace') : placeFreely(drive(), file, received)
        })
        files.push(replace ? { ...placed, path: wanted } : placed)
      }
      if (files.length === 0) throw fail('USAGE', "the form contains no file; add one with curl -F 'file=@photo.jpg'")
      await confirmation.wait(files, reply.raw)
      const stored = files.map(({ path, size, hash }) => ({
        ...pathFields(path),
        size,
        hash,
        url: `${here}${urlOf(path)}`,
        hashUrl: `${here}${hashUrlOf(hash)}`,
      }))
      return reply.code(201).send(stored.length === 1 ? stored[0] : stored)
    },
  )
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

/** The folder that `to` names. */
export async function folderFor(drive: DriveApi, { originalUrl, scope }: FastifyRequest): Promise<Buffer> {
  const [folder = Buffer.from('/')] = pathsInQuery(originalUrl, 'to')
  await checkScope(drive, scope, folder)
  if ((await drive.stat(folder)).type !== 'directory') throw fail('ENOTDIR', `${folder.toString()} is not a folder`)
  return folder
}

/**
 * Gives the file its name, or a numbered variant if that is taken. If one of these names already has the same content,
 * that file is kept and returned.
 */
export async function placeFreely(drive: DriveApi, file: NewFile, { size, hash }: Received): Promise<Placed> {
  const wanted = file.path
  for (let n = 0; n < MAX_TRIES; n++) {
    const path = n === 0 ? wanted : numbered(wanted, n)
    try {
      return await file.place('create', undefined, { at: path })
    } catch (error) {
      if (!isDfsError(error, 'EEXIST')) throw error
    }
    const there = await drive.lstat(path)
    if (there.type === 'file' && there.size === size && (await hashOf(drive, path)) === hash) {
      await drive.keepHash?.(path, hash)
      return { path, stats: there }
    }
  }
  throw fail(
    'EEXIST',
    `${wanted.toString()} and ${MAX_TRIES} numbered variants of it already exist; choose another name`,
  )
}

/** The file name that a browser or curl sent, without its folders. Throws EINVAL unless it is a valid name. */
export function nameIn(filename: string | undefined): Buffer {
  const name = Buffer.from((filename ?? '').replace(/^.*[/\\]/s, ''))
  const text = name.toString()
  if (text === '' || text === '.' || text === '..' || text.includes('\0') || name.length > MAX_NAME_BYTES)
    throw fail('EINVAL', 'a file in the form has a missing or invalid name')
  return name
}

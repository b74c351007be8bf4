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
import { filesIn } from './form-files.js'
import { hashOf, receive, type Received } from './incoming.js'
import { writtenAt } from './locate.js'
import type { NewFile, Placed } from './new-file.js'
import { TOKENLESS, type NodeUploads } from './node-upload.js'
import { scopedTo } from './scoped-drive.js'

/** Limits the search for a free name: `a.jpg`, then `a (1).jpg`, and so on. */
const MAX_TRIES = 10_000
const MAX_FILES = 1000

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

export async function addUpload(app: FastifyInstance, whole: () => DriveApi, nodeUploads: NodeUploads): Promise<void> {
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
          'Returns {path, size, hash, url, hashUrl} for one file, or an array of these for several. If a file with the same name but different contents exists, the new file gets an unused name, such as `photo (1).jpg`. A node accepts this request from its own user without a token, and then omits `path`.',
        consumes: ['multipart/form-data'],
        querystring: targetOptions,
      },
    },
    async (request, reply) => {
      if (request.scope === TOKENLESS) return nodeUploads.receive(whole(), request, reply)
      const { replace = false } = request.query
      const drive = (): DriveApi => scopedTo(whole(), request.scope)
      const folder = await folderFor(whole(), request)
      const here = app.site.urlFor(request)
      const confirmation = new Confirmation(whole())
      const files: (Placed & Received)[] = []
      for await (const { name, content } of filesIn(request)) {
        const wanted = join(folder, name)
        const path = replace ? await writtenAt(drive(), wanted) : wanted
        const placed = await receive(drive(), path, content, undefined, async (file, received) => {
          await confirmation.waitForContent(file, reply.raw)
          return replace ? file.place('replace') : placeFreely(drive(), file, received)
        })
        files.push(replace ? { ...placed, path: wanted } : placed)
      }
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

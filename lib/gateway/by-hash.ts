/** /hash/SHA256: serves a file by the hash of its content, regardless of its current name. */
import type { FastifyInstance } from 'fastify'
import type { DriveApi, FileHandle, HashedFile } from '../api.js'
import { fail, isDfsError } from '../errors.js'
import { checkScope } from './address.js'
import { send } from './outgoing.js'
import type { Scope } from './tokens.js'

export function addByHash(app: FastifyInstance, drive: () => DriveApi): void {
  app.route<{ Params: { hash: string } }>({
    method: ['GET', 'HEAD'],
    url: '/hash/:hash',
    schema: {
      summary: 'Read a file by its SHA-256 hash',
      description:
        'Works like GET /files/PATH, but finds the file by the SHA-256 of its contents. Only files that a device has hashed are found: HTTP uploads, copies created with /api/copy, and files whose hash has been requested.',
      params: { type: 'object', properties: { hash: { type: 'string', pattern: '^[0-9a-fA-F]{64}$' } } },
    },
    handler: async (request, reply) => {
      const hash = request.params.hash.toLowerCase()
      for await (const found of drive().withHash?.(hash) ?? []) {
        const file = await openIfAllowed(drive(), request.scope, found)
        if (file) return send(file, found.path, request, reply, { tag: `"${hash}"`, hash: async () => hash })
      }
      throw fail(
        'ENOENT',
        'no file is known to have this hash; to compute the hash of a file, use GET /api/chunks?path=PATH',
      )
    },
  })
}

/** Returns undefined if the file has just changed, or if this token may not see it. The client is not told which. */
async function openIfAllowed(
  drive: DriveApi,
  scope: Scope,
  { path, open }: HashedFile,
): Promise<FileHandle | undefined> {
  try {
    await checkScope(drive, scope, path)
    return await open()
  } catch (error) {
    if (isDfsError(error) && ['EACCES', 'ENOENT', 'EBUSY'].includes(error.code)) return undefined
    throw error
  }
}

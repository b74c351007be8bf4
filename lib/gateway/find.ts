/**
 * GET /find: searches for files by words in their names, and streams the results. Names are sealed in the index, so a
 * search has to visit all of them.
 */
import type { FastifyInstance } from 'fastify'
import type { DriveApi } from '../api.js'
import { slicer } from '../clock.js'
import { fail } from '../errors.js'
import { join } from '../transfer/host.js'
import { pathFields } from '../util/names.js'
import { absolute, checkScope, pathsInQuery } from './address.js'
import { entryFields, pathFrom } from './answers.js'
import { UNBUFFERED } from './events.js'
import { searchFor } from './name-search.js'
import { scopedTo } from './scoped-drive.js'
import { sendStreamed } from './streamed.js'
import { entriesOf } from './walk.js'

const MAX_FOUND = 1000

export function addFind(app: FastifyInstance, drive: () => DriveApi): void {
  app.get<{ Querystring: { words: string; path?: string; pathBase64?: string; limit?: number } }>(
    '/find',
    {
      schema: {
        summary: 'Find files by name',
        description:
          'Finds names that contain all the words, ignoring case and accents. A word, or the whole text, with *, ? or brackets is a pattern for the whole name. Returns one line of JSON per match, with the fields of a listing entry and its `path`. The last line is {searched, isAll}.',
        querystring: {
          type: 'object',
          required: ['words'],
          additionalProperties: false,
          properties: {
            words: { type: 'string', minLength: 1, maxLength: 200 },
            path: { type: 'string', default: '/', description: 'The folder to search' },
            pathBase64: { type: 'string' },
            limit: { type: 'integer', minimum: 1, maximum: MAX_FOUND, default: 200 },
          },
        },
      },
    },
    async (request, reply) => {
      const { words, limit = 200 } = request.query
      const [given] = request.query.pathBase64 === undefined ? pathsInQuery(request.originalUrl, 'path') : []
      const folder = given ?? absolute(pathFrom(request.query, 'path'))
      await checkScope(drive(), request.scope, folder)
      const scoped = scopedTo(drive(), request.scope)
      if ((await scoped.stat(folder)).type !== 'directory')
        throw fail('ENOTDIR', `${folder.toString()} is not a folder`)
      const search = { isWanted: searchFor(words), limit, base: app.site.base }
      const headers = { ...UNBUFFERED, 'content-type': 'application/x-ndjson' }
      return sendStreamed(reply, headers, (signal) => find(scoped, folder, search, signal))
    },
  )
}

interface Search {
  isWanted: (name: string) => boolean
  limit: number
  base: string
}

async function* find(drive: DriveApi, top: Buffer, search: Search, signal: AbortSignal): AsyncGenerator<string> {
  const { isWanted, limit, base } = search
  let searched = 0
  let found = 0
  // Breadth-first, so that the nearest matches come first.
  const folders: { folder: Buffer; ino?: number }[] = [{ folder: top }]
  const pause = slicer()
  for (let next = folders.shift(); next; next = folders.shift()) {
    const { folder, ino } = next
    await pause()
    for await (const entry of entriesOf(drive, folder, ino)) {
      signal.throwIfAborted()
      searched++
      await pause()
      const path = join(folder, entry.name)
      if (entry.type === 'directory') folders.push({ folder: path, ino: entry.ino })
      if (!isWanted(entry.name.toString())) continue
      if (++found > limit) {
        yield `${JSON.stringify({ searched, isAll: false })}\n`
        return
      }
      yield `${JSON.stringify({ ...entryFields(base, folder, entry), ...pathFields(path) })}\n`
    }
  }
  yield `${JSON.stringify({ searched, isAll: true })}\n`
}

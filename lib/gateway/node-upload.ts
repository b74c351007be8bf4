/**
 * The one request over TCP that needs no token: POST /upload to a node, from a program of the node's own user. That program
 * may be a tunnel, so it is treated like the visitor of an upload link to the top of the drive. The response does not
 * include the file's path, which would reveal whether the name was taken.
 */
import type { FastifyReply, FastifyRequest } from 'fastify'
import type { DriveApi } from '../api.js'
import { join } from '../transfer/host.js'
import { hashUrlOf } from './answers.js'
import { Confirmation } from './confirmation.js'
import { filesIn } from './form-files.js'
import { receive, type Received } from './incoming.js'
import type { Placed } from './new-file.js'
import { checkOrdinaryName, placeAsStranger, refuseGitDirectory, VisitorError } from './strangers-files.js'
import type { Grant } from './tokens.js'
import { diskSize } from '../util/disk-size.js'

/** The scope of such a request. It allows nothing on any other route. */
export const TOKENLESS: Grant = { mayWrite: false, folder: '/nothing' }

const ROOT = Buffer.from('/')
/** These uploads leave this share of the store's disk free, within the bounds below. */
const KEPT_SHARE = 0.1
const MIN_KEPT_BYTES = 256 << 20
const MAX_KEPT_BYTES = 4 * 2 ** 30
/** An upper bound for the space that a byte takes once it is sealed and indexed. */
const STORED_TIMES = 1.05
const ADVICE = 'send a token from dfs token create --write, or use the socket that dfs http on prints'

export class NodeUploads {
  readonly #store: string
  /** The space for the uploads in progress. */
  #reservedBytes = 0

  constructor(store: string) {
    this.#store = store
  }

  async receive(drive: DriveApi, request: FastifyRequest, reply: FastifyReply): Promise<FastifyReply> {
    const { to = '/', replace = false } = request.query as { to?: string; replace?: boolean }
    if (to !== '/' || replace)
      throw new VisitorError(
        'EACCES',
        `without a token, an upload can only add files at the top of the drive; ${ADVICE}`,
      )
    const length = request.headers['content-length']
    if (length === undefined)
      throw new VisitorError('EACCES', `without a token, an upload needs Content-Length; ${ADVICE}`)
    const bytes = Math.ceil(Number(length) * STORED_TIMES)
    this.#checkRoom(this.#reservedBytes + bytes)
    this.#reservedBytes += bytes
    try {
      const here = request.server.site.urlFor(request)
      const stored = (await this.#storeFiles(drive, request, reply)).map(({ size, hash }) => {
        const url = here + hashUrlOf(hash)
        return { size, hash, url, hashUrl: url }
      })
      return reply.code(201).send(stored.length === 1 ? stored[0] : stored)
    } finally {
      this.#reservedBytes -= bytes
    }
  }

  async #storeFiles(drive: DriveApi, request: FastifyRequest, reply: FastifyReply): Promise<Received[]> {
    await refuseGitDirectory(drive, ROOT)
    const confirmation = new Confirmation(drive)
    const files: (Placed & Received)[] = []
    for await (const { name, content } of filesIn(request)) {
      checkOrdinaryName(name)
      // Empty files take space too.
      this.#checkRoom(0)
      files.push(
        await receive(drive, join(ROOT, name), content, undefined, async (file) => {
          await confirmation.waitForContent(file, reply.raw)
          return placeAsStranger(drive, file)
        }),
      )
    }
    await confirmation.wait(files, reply.raw)
    return files
  }

  #checkRoom(bytes: number): void {
    const { totalBytes, freeBytes } = diskSize(this.#store)
    const keptBytes = Math.min(MAX_KEPT_BYTES, Math.max(MIN_KEPT_BYTES, totalBytes * KEPT_SHARE))
    if (freeBytes - bytes < keptBytes)
      throw new VisitorError('ENOSPC', `the disk has too little free space for an upload without a token; ${ADVICE}`)
  }
}

/** The WebDAV methods for files and folders: GET, PUT, MKCOL, DELETE, COPY and MOVE. */
import type { FastifyReply } from 'fastify'
import type { DriveApi, FileHandle, Path, Stats } from '../../api.js'
import { ifThere, isDfsError } from '../../errors.js'
import { join } from '../../transfer/host.js'
import { checkScope } from '../address.js'
import { bodyParts, SMALL_BYTES, wholeBody } from '../body.js'
import { whileConnected } from '../cancellation.js'
import { Confirmation } from '../confirmation.js'
import { etagOf, mayOverwriteIn } from '../content.js'
import { streamOf } from '../listener.js'
import { locate, lstatIfAny, shownStats, writtenAt } from '../locate.js'
import { withNewFile, type Placed } from '../new-file.js'
import { send } from '../outgoing.js'
import { copyWithin, moveWithin, overlaps } from '../relocate.js'
import { bodyText, escapeXml } from '../xml.js'
import { hrefOf, pathAt } from './addresses.js'
import { checkConditions, checkLocks, checkParent, DavError, holding, keyOf, type Call } from './call.js'
import { Checksums } from './checksums.js'
import { isHidden } from './propfind.js'
import { timeIn } from './settable.js'

/** The most entries in the HTML listing of a folder. */
const MAX_SHOWN = 10_000

export async function get(call: Call): Promise<FastifyReply> {
  const { request, reply, path, drive } = call
  const file = await fileAt(drive, path)
  if (file) return send(file, path, request, reply, { hash: async () => null })
  const stats = await drive.stat(path)
  let links = ''
  let count = 0
  for await (const { name, type } of drive.opendir(path)) {
    if (isHidden(join(path, name))) continue
    if (++count > MAX_SHOWN) break
    links += `<li><a href="${hrefOf(call.base, join(path, name), { type })}">${escapeXml(name.toString())}</a></li>`
  }
  return reply
    .headers({ 'content-security-policy': "sandbox allow-top-navigation; default-src 'none'", etag: etagOf(stats) })
    .type('text/html; charset=utf-8')
    .send(`<!doctype html><meta charset="utf-8"><title>dfs</title><ul>${links}</ul>`)
}

/** Returns undefined for a folder. */
async function fileAt(drive: DriveApi, path: Path): Promise<FileHandle | undefined> {
  try {
    return await drive.open(path)
  } catch (error) {
    if (isDfsError(error, 'EISDIR')) return undefined
    throw error
  }
}

export async function put(call: Call): Promise<FastifyReply> {
  const { request, reply, drive } = call
  if (request.headers['content-range'] !== undefined)
    throw new DavError(400, 'partial writes are not supported; send the whole file without Content-Range')
  const time = request.headers['x-oc-mtime']
  const timeMs = time === undefined ? undefined : timeIn(String(time))
  if (time !== undefined && timeMs === undefined) throw new DavError(400, 'X-OC-Mtime must be seconds since 1970')
  const checksums = new Checksums(request.headers)
  const confirmation = new Confirmation(call.host.drive)
  const body = streamOf(request)
  const small = Number(request.headers['content-length']) <= SMALL_BYTES ? await wholeBody(body) : undefined
  const path = await writtenAt(drive, call.path)
  // Only locks need the folders resolved, which would slow down small uploads.
  const isPlain = small !== undefined && call.locks.isEmpty
  const location = isPlain ? { path: call.path, entry: path, real: path } : await locate(drive, call.path)
  let before: Stats | undefined
  const check = (there: Stats | undefined): void => {
    if (there?.type === 'directory') throw new DavError(405, 'cannot replace a folder with a file')
    checkLocks(call, location, { isNamed: !there })
    checkConditions(call, there)
    before = there
  }
  // Check before receiving a large body, so that it is not sent in vain.
  if (!small) {
    await checkParent(call, path)
    check(await ifThere(drive.stat(path)))
  }
  const placed = await withNewFile(drive, path, {}, async (file) => {
    await file.receive(small ?? bodyParts(body), (block) => checksums.update(block))
    checksums.check()
    if (timeMs !== undefined) await file.setMtime(timeMs)
    try {
      await confirmation.waitForContent(file, reply.raw)
      // Check again, because the destination may have changed during the upload.
      return await holding(call, [path], () =>
        file.place(request.headers['if-none-match'] === '*' ? 'create' : 'replace', check),
      )
    } catch (error) {
      if (!(error instanceof DavError)) await checkParent(call, path)
      throw error
    }
  })
  await confirmation.wait([placed], reply.raw)
  if (timeMs !== undefined) reply.header('x-oc-mtime', 'accepted')
  return reply
    .code(before ? 204 : 201)
    .header('etag', etagOf(placed.stats))
    .send()
}

export async function makeFolder(call: Call): Promise<FastifyReply> {
  const { request, reply, path, drive } = call
  if ((await bodyText(streamOf(request))).length > 0) throw new DavError(415, 'MKCOL with a body is not supported')
  if (await lstatIfAny(drive, path)) throw new DavError(405, 'a file or folder with this name already exists')
  await checkParent(call, path)
  checkConditions(call, undefined)
  checkLocks(call, await locate(drive, path), { isNamed: true })
  const confirmation = new Confirmation(call.host.drive)
  await drive.mkdir(path)
  await confirmation.waitForNames(reply.raw)
  return reply.code(201).send()
}

export async function remove(call: Call): Promise<FastifyReply> {
  const { reply, path, drive, locks } = call
  if (path.length === 1) throw new DavError(403, 'the root of the drive cannot be removed')
  const confirmation = new Confirmation(call.host.drive)
  await holding(call, [path], async () => {
    checkConditions(call, await shownStats(drive, path))
    const location = await locate(drive, path)
    checkLocks(call, location, { isTree: true, isNamed: true })
    await drive.rm(path, { recursive: true })
    locks.removeBelow(keyOf(location.entry))
  })
  await confirmation.waitForNames(reply.raw)
  return reply.code(204).send()
}

export async function copyOrMove(call: Call): Promise<FastifyReply> {
  const isMove = call.request.method === 'MOVE'
  const to = await destination(call, isMove)
  const confirmation = new Confirmation(call.host.drive)
  const { hasReplaced, copies } = await holding(call, isMove ? [call.path, to] : [to], () =>
    relocate(call, to, isMove, confirmation),
  )
  const client = call.reply.raw
  await (isMove ? confirmation.waitForMove(call.path, to, client) : confirmation.wait(copies, client))
  return call.reply.code(hasReplaced ? 204 : 201).send()
}

async function relocate(
  call: Call,
  to: Buffer,
  isMove: boolean,
  confirmation: Confirmation,
): Promise<{ hasReplaced: boolean; copies: Placed[] }> {
  const { request, reply, path, drive, locks } = call
  const noReplace = !mayOverwriteIn(request.headers)
  // Clients see a symlink as its target, so that is what they get a copy of.
  const stats = await (isMove ? shownStats(drive, path) : drive.stat(path))
  const depth = String(request.headers.depth ?? 'infinity').toLowerCase()
  // Depth means nothing for a file (RFC 4918, 10.2), and some clients send 0 when they rename one.
  if (depth !== 'infinity' && (depth !== '0' || (isMove && stats.type === 'directory'))) {
    throw new DavError(400, 'the Depth header must be infinity, or 0 for COPY')
  }
  checkConditions(call, stats)
  const [source, target] = [await locate(drive, path), await locate(drive, to)]
  const isOntoItself = isMove
    ? overlaps(source, target.entry)
    : overlaps({ ...source, entry: source.real }, target.entry) || source.real.equals(target.real)
  if (isOntoItself) throw new DavError(403, 'source and destination are the same, or one is inside the other')
  await checkParent(call, to)
  let isThere = false
  const check = async (): Promise<void> => {
    isThere = (await ifThere(drive.lstat(to))) !== undefined
    if (isThere && noReplace) throw new DavError(412, 'the destination already exists, and Overwrite is F')
    checkLocks(call, target, { isTree: true, isNamed: !isThere })
  }
  await check()
  let copies: Placed[] = []
  if (isMove) {
    checkLocks(call, source, { isTree: true, isNamed: true })
    await moveWithin(drive, path, to, { replacesAnything: true, noReplace })
    locks.removeBelow(keyOf(source.entry))
  } else {
    const options = { replacesAnything: true, noReplace, isShallow: depth === '0', check, confirmation }
    copies = await whileConnected(reply.raw, (signal) => copyWithin(drive, source.real, to, { ...options, signal }))
  }
  // Drop the locks on the contents of the replaced folder. The lock on the destination itself stays.
  for (const { token } of locks.below(keyOf(target.entry))) locks.remove(token)
  // A lock that was taken through a symlink guards the name, which now has a file of its own.
  if (isMove && target.isLink) locks.rebind(keyOf(to), keyOf(target.entry))
  return { hasReplaced: isThere, copies }
}

async function destination({ request, host, scope }: Call, isItself: boolean): Promise<Buffer> {
  const { destination: address } = request.headers
  if (typeof address !== 'string') throw new DavError(400, 'the Destination header is missing')
  const path = pathAt(request, address)
  if (!path) throw new DavError(502, 'the destination is on another server; behind a proxy, set --public-url')
  await checkScope(host.drive, scope, path, { isItself })
  return path
}

/** PROPFIND and PROPPATCH. A folder's entries are streamed as they are read, because there may be millions. */
import type { FastifyReply } from 'fastify'
import type { Stats } from '../../api.js'
import { fail } from '../../errors.js'
import { join } from '../../transfer/host.js'
import { split } from '../../vfs/paths.js'
import { TEMPORARY } from '../../vfs/temporary-names.js'
import { isAbove } from '../address.js'
import { FOLDER as UPLOADS } from '../upload-folder.js'
import { streamOf } from '../listener.js'
import { locate, lstatIfAny, writtenAt } from '../locate.js'
import { Confirmation } from '../confirmation.js'
import { sendStreamed } from '../streamed.js'
import { depthFirst, entriesOf, type Level } from '../walk.js'
import { bodyText, parseXml, XML_HEAD, type Element } from '../xml.js'
import { hrefOf } from './addresses.js'
import { checkConditions, checkLocks, DavError, keyOf, locksOn, xml, type Call, type Paths } from './call.js'
import {
  allProperties,
  change,
  changesIn,
  DAV,
  deadOf,
  QUOTA_NAMES,
  someProperties,
  type Name,
  type Quota,
} from './properties.js'

const MAX_XML_BYTES = 1 << 20
const PIECE_CHARS = 32 << 10
/** The quota is cached for this long, because clients ask for it with every listing. */
const QUOTA_MS = 5000

/** `names`: the properties that the request lists. */
interface Wanted {
  kind: 'prop' | 'allprop' | 'propname'
  names: Name[]
}

let quota: { atMs: number; value: Promise<Quota> } | undefined

export async function propfind(call: Call): Promise<FastifyReply> {
  const { request, reply, path, scope, drive } = call
  const { depth = 'infinity' } = request.headers
  if (!/^(0|1|infinity)$/i.test(String(depth))) throw new DavError(400, 'the Depth header must be 0, 1 or infinity')
  const wanted = wantedIn(await bodyText(streamOf(request), MAX_XML_BYTES))
  const stats = await (isAbove(scope, path) ? drive.lstat(path) : drive.stat(path))
  const location = await locate(drive, path)
  const levels = depth === '0' ? 0 : depth === '1' ? 1 : Infinity
  const pieces = async function* (): AsyncGenerator<string> {
    let piece = `${XML_HEAD}<D:multistatus xmlns:D="DAV:">`
    for await (const [at, of] of depthFirst(tree(call, location, stats, levels))) {
      piece += await response(call, at, of, wanted)
      if (piece.length < PIECE_CHARS) continue
      yield piece
      piece = ''
    }
    yield `${piece}</D:multistatus>`
  }
  return sendStreamed(reply.code(207), { 'content-type': 'application/xml; charset=utf-8' }, pieces)
}

/**
 * Yields `depth` levels of a folder. A symlink is shown as its target but not descended into, because it may form a
 * cycle. Above a token's folder, only the path to that folder is shown.
 */
async function* tree(call: Call, paths: Paths, stats: Stats, depth: number): Level<[Paths, Stats]> {
  yield { item: [paths, stats] }
  if (stats.type !== 'directory' || depth === 0) return
  const { drive, scope } = call
  const below = (name: Buffer): Paths => {
    const entry = join(paths.real, name)
    return { path: join(paths.path, name), entry, real: entry }
  }
  if (isAbove(scope, paths.path)) {
    const next = below(split(scope.folder)[split(paths.path).length])
    const found = await lstatIfAny(drive, next.path)
    if (found && found.type !== 'symlink') yield { below: tree(call, next, found, depth - 1) }
    return
  }
  for await (const entry of entriesOf(drive, paths.path, stats.ino)) {
    const at = below(entry.name)
    if (isHidden(at.entry)) continue
    if (entry.type === 'directory') yield { below: tree(call, at, entry.stats, depth - 1) }
    else if (entry.type === 'file') yield { item: [at, entry.stats] }
    else if (entry.type === 'symlink' && scope.folder === '/') {
      const target = await drive.stat(at.path).catch(() => undefined)
      if (target?.type === 'file' || target?.type === 'directory')
        yield { item: [await locate(drive, at.path), target] }
    }
  }
}

/** Temporary files and incomplete uploads are hidden. */
export function isHidden(path: Buffer): boolean {
  const text = keyOf(path)
  return text === UPLOADS || text.slice(text.lastIndexOf('/') + 1).startsWith(TEMPORARY)
}

async function response(call: Call, paths: Paths, stats: Stats, { kind, names }: Wanted): Promise<string> {
  const { drive, host, locks, scope, base } = call
  const { path } = paths
  const isOutside = isAbove(scope, path)
  const wantsQuota = names.some(({ space, name }) => space === DAV && QUOTA_NAMES.includes(name))
  const subject = {
    base,
    path,
    stats,
    dead: isOutside ? {} : await deadOf(drive, path, stats),
    locks: isOutside ? [] : locksOn(locks, paths),
    quota: wantsQuota && stats.type === 'directory' ? await quotaOf(host) : undefined,
  }
  const found = kind === 'prop' ? someProperties(subject, names) : allProperties(subject, kind === 'propname', names)
  return `<D:response><D:href>${hrefOf(base, path, stats)}</D:href>${found}</D:response>`
}

function quotaOf(host: Call['host']): Promise<Quota> {
  if (!quota || performance.now() - quota.atMs > QUOTA_MS) {
    const value = host
      .status()
      .then(({ logicalBytes, disk }) => ({ usedBytes: logicalBytes, freeBytes: disk.freeBytes }))
    quota = { atMs: performance.now(), value }
  }
  return quota.value
}

function wantedIn(body: Buffer): Wanted {
  const root = parseXml(body)
  if (!root) return { kind: 'allprop', names: [] }
  const child = (wanted: string): Element | undefined =>
    root.children.find(({ space, name }) => space === DAV && name === wanted)
  const namesIn = (list: string): Name[] => child(list)?.children.map(({ space, name }) => ({ space, name })) ?? []
  if (root.space === DAV && root.name === 'propfind') {
    // A name that is repeated would multiply the value of its property.
    if (child('prop')) return { kind: 'prop', names: distinct(namesIn('prop')) }
    if (child('allprop')) return { kind: 'allprop', names: distinct(namesIn('include')) }
    if (child('propname')) return { kind: 'propname', names: [] }
  }
  throw fail('EINVAL', 'the body must be a DAV:propfind element with prop, allprop or propname')
}

function distinct(names: readonly Name[]): Name[] {
  return [...new Map(names.map((one) => [`${one.name} ${one.space}`, one])).values()]
}

export async function proppatch(call: Call): Promise<FastifyReply> {
  const { request, reply, path, drive } = call
  const changes = changesIn(parseXml(await bodyText(streamOf(request), MAX_XML_BYTES)))
  const stats = await drive.stat(path)
  checkConditions(call, stats)
  checkLocks(call, await locate(drive, path))
  const confirmation = new Confirmation(call.host.drive)
  const done = await change(drive, await writtenAt(drive, path), stats, changes)
  await confirmation.waitForNames(reply.raw)
  const href = hrefOf(call.base, path, stats)
  return xml(reply, 207, 'multistatus', `<D:response><D:href>${href}</D:href>${done}</D:response>`)
}

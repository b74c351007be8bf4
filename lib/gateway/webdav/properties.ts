/**
 * Properties of files and folders (RFC 4918, 15). Live properties are computed from the drive. Dead properties are set
 * by clients, and stored as JSON in the extended attribute `user.webdav`.
 */
import type { DriveApi, Path, Stats } from '../../api.js'
import { fail, isDfsError } from '../../errors.js'
import { MAX_XATTR_VALUE_BYTES } from '../../limits.js'
import { contentHeaders, dateOf, etagOf } from '../content.js'
import { escapeXml, parseXml, type Element } from '../xml.js'
import { hrefOf } from './addresses.js'
import type { Lock } from './locks.js'
import { EXECUTABLE, SETTABLE, type Attributes } from './settable.js'

/** Maps `{namespace}name` to the whole element, as XML. */
export type Dead = Record<string, string>
export interface Name {
  space: string
  name: string
}
export interface Quota {
  usedBytes: number
  freeBytes: number
}
export interface Subject {
  base: string
  path: Buffer
  stats: Stats
  dead: Dead
  locks: readonly Lock[]
  quota?: Quota | undefined
}

export const DAV = 'DAV:'
const NOTE = Buffer.from('user.webdav')
const SUPPORTED_LOCKS = ['exclusive', 'shared']
  .map(
    (scope) => `<D:lockentry><D:lockscope><D:${scope}/></D:lockscope><D:locktype><D:write/></D:locktype></D:lockentry>`,
  )
  .join('')

/** Each function returns undefined if the file or folder lacks the property. */
const LIVE: Record<string, (subject: Subject) => string | undefined> = {
  creationdate: ({ stats }) => `${dateOf(Math.min(stats.mtimeMs, stats.ctimeMs)).toISOString().slice(0, 19)}Z`,
  displayname: ({ path }) => escapeXml(path.subarray(path.lastIndexOf('/') + 1).toString()),
  getcontentlength: ({ stats }) => (stats.type === 'directory' ? undefined : String(stats.size)),
  getcontenttype: ({ path, stats }) =>
    stats.type === 'directory' ? undefined : contentHeaders(path.subarray(path.lastIndexOf('/') + 1))['content-type'],
  getetag: ({ stats }) => escapeXml(etagOf(stats)),
  getlastmodified: ({ stats }) => dateOf(stats.mtimeMs).toUTCString(),
  resourcetype: ({ stats }) => (stats.type === 'directory' ? '<D:collection/>' : ''),
  supportedlock: () => SUPPORTED_LOCKS,
  lockdiscovery: ({ base, locks }) => locks.map((lock) => activeLock(base, lock)).join(''),
}
/** Reported only when they are requested by name (RFC 4331). */
const QUOTA: typeof LIVE = {
  'quota-available-bytes': ({ quota }) => quota && String(quota.freeBytes),
  'quota-used-bytes': ({ quota }) => quota && String(quota.usedBytes),
}
export const QUOTA_NAMES = Object.keys(QUOTA)

/** The properties of DAV: that the drive computes and clients cannot set, by `{namespace}name`. */
const PROTECTED = new Map(Object.entries({ ...LIVE, ...QUOTA }).map(([name, valueOf]) => [`{${DAV}}${name}`, valueOf]))

export function activeLock(base: string, lock: Lock): string {
  const { token, path, root = path, isDeep, isShared, owner, timeoutS } = lock
  return (
    `<D:activelock><D:locktype><D:write/></D:locktype><D:lockscope><D:${isShared ? 'shared' : 'exclusive'}/></D:lockscope><D:depth>${isDeep ? 'infinity' : '0'}</D:depth>${owner}<D:timeout>Second-${timeoutS}</D:timeout>` +
    `<D:locktoken><D:href>${token}</D:href></D:locktoken>` +
    `<D:lockroot><D:href>${hrefOf(base, Buffer.from(root, 'latin1'))}</D:href></D:lockroot></D:activelock>`
  )
}

export async function deadOf(drive: DriveApi, path: Path, stats: Stats): Promise<Dead> {
  if (stats.hasXattrs === false) return {}
  try {
    // Any program can write the attribute, so its content is validated.
    const found = JSON.parse((await drive.getXattr(path, NOTE)).toString()) as Dead
    const properties = Object.entries(found).flatMap(([key, xml]) => storedAs(key, xml) ?? [])
    return Object.fromEntries(properties.map((property) => [keyOf(property), property.outer]))
  } catch (error) {
    const isGone = isDfsError(error, 'ENODATA') || isDfsError(error, 'ENOENT')
    if (isGone || error instanceof SyntaxError || error instanceof TypeError) return {}
    throw error
  }
}

/** Undefined for a malformed value, and for a stored copy of a live property, which would be out of date. */
function storedAs(key: string, xml: unknown): Element | undefined {
  // A stored `executable` is the only record of a flag that was set without changing the mode.
  if (typeof xml !== 'string' || PROTECTED.has(key) || (SETTABLE.has(key) && key !== EXECUTABLE)) return undefined
  try {
    const root = parseXml(Buffer.from(xml))
    return root && keyOf(root) === key ? root : undefined
  } catch {
    return undefined
  }
}

function keyOf({ space, name }: Name): string {
  return `{${space}}${name}`
}

/** All properties, or only their names. `included` lists further ones that the client asks for (RFC 4918, 14.8). */
export function allProperties(subject: Subject, isNames: boolean, included: readonly Name[] = []): string {
  const live = Object.entries(LIVE).flatMap(([name, valueOf]) => {
    const value = valueOf(subject)
    return value === undefined ? [] : [isNames || value === '' ? `<D:${name}/>` : `<D:${name}>${value}</D:${name}>`]
  })
  const dead = Object.entries(subject.dead).map(([key, xml]) => (isNames ? emptyTag(nameIn(key)) : xml))
  const isListed = (name: Name): boolean =>
    keyOf(name) in subject.dead || (name.space === DAV && Object.hasOwn(LIVE, name.name))
  return someProperties(
    subject,
    included.filter((name) => !isListed(name)),
    [...live, ...dead].join(''),
  )
}

/** `found`: properties that are reported in any case. */
export function someProperties(subject: Subject, wanted: readonly Name[], found = ''): string {
  let missing = ''
  for (const name of wanted) {
    const xml = subject.dead[keyOf(name)] ?? liveProperty(subject, name)
    if (xml === undefined) missing += emptyTag(name)
    else found += xml
  }
  return (found || !missing ? propstat(found, '200 OK') : '') + (missing ? propstat(missing, '404 Not Found') : '')
}

function liveProperty(subject: Subject, { space, name }: Name): string | undefined {
  const key = keyOf({ space, name })
  const value = PROTECTED.get(key)?.(subject) ?? SETTABLE.get(key)?.read(subject.stats)
  if (value === undefined) return undefined
  return space === DAV ? `<D:${name}>${value}</D:${name}>` : `<${name} xmlns="${space}">${value}</${name}>`
}

export function propstat(properties: string, status: string, more = ''): string {
  return `<D:propstat><D:prop>${properties}</D:prop><D:status>HTTP/1.1 ${status}</D:status>${more}</D:propstat>`
}

export function emptyTag({ space, name }: Name): string {
  return space === DAV ? `<D:${name}/>` : `<${name} xmlns="${escapeXml(space)}"/>`
}

function nameIn(key: string): Name {
  const end = key.lastIndexOf('}')
  return { space: key.slice(1, end), name: key.slice(end + 1) }
}

export interface Change {
  property: Element
  isRemoved: boolean
}

/** The changes that a PROPPATCH requests, in order. Throws EINVAL unless the body is a propertyupdate. */
export function changesIn(root: Element | undefined): Change[] {
  if (root?.space !== DAV || root.name !== 'propertyupdate')
    throw fail('EINVAL', 'the body must be a DAV:propertyupdate element')
  return root.children
    .filter(({ space, name }) => space === DAV && (name === 'set' || name === 'remove'))
    .flatMap(({ name, children }) =>
      children
        .filter((one) => one.space === DAV && one.name === 'prop')
        .flatMap((prop) => prop.children.map((property) => ({ property, isRemoved: name === 'remove' }))),
    )
}

/** Makes all of the changes or none, and returns the body of a response. `path` is not a symlink. */
export async function change(drive: DriveApi, path: Path, stats: Stats, changes: readonly Change[]): Promise<string> {
  const dead = await deadOf(drive, path, stats)
  const before = JSON.stringify(dead)
  const attributes: Partial<Attributes> = {}
  const forbidden = new Set<Change>()
  const invalid = new Set<Change>()
  const stored = new Set<Change>()
  for (const one of changes) {
    const key = keyOf(one.property)
    const settable = SETTABLE.get(key)
    delete dead[key]
    if (PROTECTED.has(key) || (settable && one.isRemoved)) forbidden.add(one)
    else if (settable) {
      const parsed = settable.parse(one.property.text.trim(), stats)
      if (parsed) Object.assign(attributes, parsed)
      else invalid.add(one)
    } else if (!one.isRemoved) {
      dead[key] = one.property.outer
      stored.add(one)
    }
  }
  const protectedError = '<D:error><D:cannot-modify-protected-property/></D:error>'
  if (forbidden.size > 0) return refusal(changes, forbidden, '403 Forbidden', protectedError)
  if (invalid.size > 0) return refusal(changes, invalid, '409 Conflict')
  const note = JSON.stringify(dead)
  if (Buffer.byteLength(note) > MAX_XATTR_VALUE_BYTES) return refusal(changes, stored, '507 Insufficient Storage')
  if (note !== before) await drive.setXattr(path, NOTE, Buffer.from(note))
  const { mode, atimeMs, mtimeMs } = attributes
  if (mode !== undefined) await drive.chmod(path, mode)
  if ((atimeMs ?? mtimeMs) !== undefined) await drive.utimes(path, atimeMs ?? stats.atimeMs, mtimeMs ?? stats.mtimeMs)
  return propstat(tagsOf(changes), '200 OK')
}

function refusal(changes: readonly Change[], refused: ReadonlySet<Change>, status: string, error = ''): string {
  const others = tagsOf(changes.filter((one) => !refused.has(one)))
  return propstat(tagsOf([...refused]), status, error) + (others && propstat(others, '424 Failed Dependency'))
}

function tagsOf(changes: readonly Change[]): string {
  return changes.map(({ property }) => emptyTag(property)).join('')
}

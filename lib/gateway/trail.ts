/**
 * A trail remembers the files and folders along a path, so that an upload or an edit finds its destination again after
 * that was renamed. It means the same on every device, and after a restart.
 */
import type { FastifyInstance } from 'fastify'
import type { DriveApi } from '../api.js'
import { Drive } from '../drive.js'
import { isTrashName } from '../offline-work/places.js'
import { join } from '../transfer/host.js'
import { INO_HIGH, ROOT_INO, type Inode } from '../tree/inode.js'
import { pathFields } from '../util/names.js'
import { pathOf } from '../vfs/conflicts.js'
import { split } from '../vfs/path-api.js'
import { absolute, checkScope, contains } from './address.js'
import { pathFrom } from './answers.js'

const ROOT: Buffer = Buffer.from('/')
/** The hex digits of a global id: those of the log that has numbered the inode, and then the number. */
const [LOG_CHARS, ID] = [32, /^[0-9a-f]{48}$/]

/** The global ids of the inodes along the path, as far as they exist. */
export function trailOf(drive: DriveApi, path: Buffer): string[] {
  if (!(drive instanceof Drive)) return []
  return inodesAlong(drive, path).map((inode) => drive.tree.globalId(inode).toString('hex'))
}

/**
 * Where the item of a trail is now. A folder is followed in any case. A file is followed only if its name has become vacant,
 * because editors save by renaming the old file away. A move to the trash, or out of the folder `scope`, counts as a
 * deletion, which leaves the name as it is.
 */
export function followTrail(drive: DriveApi, path: Buffer, trail: readonly string[], scope: string): Buffer {
  if (!(drive instanceof Drive)) return path
  let found = ROOT
  for (const [i, name] of split(path).entries()) {
    found = join(found, name)
    const inode = inodeOf(drive, trail.at(i))
    const there = inodesAlong(drive, found).at(split(found).length - 1)
    if (!inode?.nlink || there?.ino === inode.ino || (there && !inode.isDir)) continue
    const moved = pathOf(drive.tree, inode)
    const isTrashed = moved && split(moved).some((part) => isTrashName(part.toString('latin1')))
    if (moved && !isTrashed && contains(absolute(scope), moved)) found = moved
  }
  return found
}

function inodesAlong({ tree }: Drive, path: Buffer): Inode[] {
  const inodes = [tree.get(ROOT_INO)!]
  for (const name of split(path)) {
    const dir = inodes.at(-1)!
    const inode = dir.isDir ? tree.get(tree.lookup(dir, name)) : undefined
    if (!inode) break
    inodes.push(inode)
  }
  return inodes.slice(1)
}

function inodeOf({ tree, log }: Drive, id = ''): Inode | undefined {
  if (!ID.test(id)) return undefined
  const incarnation = log.incarnations.findIndex((one) => one.toString('hex') === id.slice(0, LOG_CHARS))
  const number = Buffer.from(id.slice(LOG_CHARS), 'hex').readUIntLE(0, 6)
  return incarnation >= 0 && number < INO_HIGH ? tree.get(incarnation * INO_HIGH + number) : undefined
}

/** GET /trail, for the web page: the present path and trail of an item, given its earlier ones. */
export function addTrail(app: FastifyInstance, drive: () => DriveApi): void {
  const text = { type: 'string' }
  const querystring = { type: 'object', properties: { pathBase64: text, trail: text } }
  app.get<{ Querystring: { pathBase64?: string; trail?: string } }>(
    '/trail',
    { schema: { hide: true, querystring } },
    async ({ query, scope }) => {
      const before = absolute(pathFrom(query, 'path'))
      await checkScope(drive(), scope, before, { isItself: true })
      const known = query.trail?.split(',') ?? []
      const path = followTrail(drive(), before, known, scope.folder)
      const trail = trailOf(drive(), path)
      const isThere = trail.length === split(path).length
      // A deleted item may come back under another name.
      return {
        ...pathFields(path),
        isThere,
        trail: path.equals(before) ? [...trail, ...known.slice(trail.length)] : trail,
      }
    },
  )
}

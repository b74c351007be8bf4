/** Downloads several files, or a folder, as a zip archive that is generated while it is sent. */
import type { FastifyInstance, FastifyReply } from 'fastify'
import { isUtf8 } from 'node:buffer'
import type { DriveApi, FileHandle, Stats } from '../api.js'
import { ifThere } from '../errors.js'
import { join } from '../transfer/host.js'
import { percentEncode } from '../util/percent.js'
import { checkScope, nameOf, parentOf, pathsInQuery } from './address.js'
import { contentHeaders } from './content.js'
import { isHiddenEntry } from './hidden.js'
import { scopedTo } from './scoped-drive.js'
import { refuseMixture } from './outgoing.js'
import { sendStreamed } from './streamed.js'
import { depthFirst, entriesOf, type Level } from './walk.js'
import { zip, type ZipEntry } from './zip.js'

const BLOCK_BYTES = 256 << 10
/** The type of a file and its permissions, without setuid, setgid and sticky. */
const MODE_MASK = 0o170777

export function addArchive(app: FastifyInstance, whole: () => DriveApi): void {
  const path = {
    anyOf: [{ type: 'string' }, { type: 'array', items: { type: 'string' } }],
    description: 'Repeat the parameter to include several paths',
  }
  app.get(
    '/archive',
    {
      schema: {
        summary: 'Download files and folders as a zip archive',
        querystring: { type: 'object', required: ['path'], additionalProperties: false, properties: { path } },
      },
    },
    async (request, reply) => {
      const drive = scopedTo(whole(), request.scope)
      const paths = pathsInQuery(request.originalUrl, 'path')
      for (const one of paths) {
        await checkScope(whole(), request.scope, one, { isItself: true })
        await drive.lstat(one)
      }
      return sendArchive(drive, paths, nameOf(paths.length === 1 ? paths[0] : parentOf(paths[0])), reply)
    },
  )
}

/** `name` is that of the archive, without .zip. */
export function sendArchive(
  drive: DriveApi,
  paths: readonly Buffer[],
  name: Buffer,
  reply: FastifyReply,
): Promise<FastifyReply> {
  const fileName = Buffer.concat([name.length > 0 ? name : Buffer.from('files'), Buffer.from('.zip')])
  const headers = { ...contentHeaders(fileName), 'cache-control': 'no-store' }
  return sendStreamed(reply, headers, () => zip(depthFirst(selection(drive, paths))))
}

/** A folder of the archive: its path with a trailing slash (empty at the top), and the names that it has so far. */
interface Folder {
  prefix: string
  names: Set<string>
}

async function* selection(drive: DriveApi, paths: readonly Buffer[]): Level<ZipEntry> {
  const top: Folder = { prefix: '', names: new Set() }
  for (const path of new Map(paths.map((one) => [one.toString('latin1'), one])).values()) {
    // The root of the drive has no name.
    if (path.length === 1) yield* children(drive, path, top)
    else yield* tree(drive, path, await drive.lstat(path), top)
  }
}

async function* children(drive: DriveApi, path: Buffer, into: Folder, ino?: number): Level<ZipEntry> {
  for await (const { name, stats } of entriesOf(drive, path, ino)) {
    const child = join(path, name)
    if (!isHiddenEntry(child)) yield* tree(drive, child, stats, into)
  }
}

/** Leaves out sockets, pipes and devices, and files that are deleted before their turn comes. */
async function* tree(drive: DriveApi, path: Buffer, stats: Stats, into: Folder): Level<ZipEntry> {
  const name = into.prefix + (await freeName(drive, path, into))
  const about = { name, mode: stats.mode & MODE_MASK, mtimeMs: stats.mtimeMs }
  if (stats.type === 'directory') {
    yield { item: { ...about, name: `${name}/`, content: Buffer.alloc(0) } }
    yield { below: children(drive, path, { prefix: `${name}/`, names: new Set() }, stats.ino) }
  } else if (stats.type === 'symlink') {
    const content = await ifThere(drive.readlink(path))
    if (content) yield { item: { ...about, content } }
  } else if (stats.type === 'file') {
    const file = await ifThere(drive.open(path))
    if (!file) return
    try {
      const { size, mtimeMs } = await file.stat()
      const content = size <= BLOCK_BYTES ? await file.read(0, size) : { maxBytes: size, blocks: blocks(file, size) }
      yield { item: { ...about, mtimeMs, content } }
    } finally {
      await file.close()
    }
  }
}

async function* blocks(file: FileHandle, size: number): AsyncGenerator<Buffer> {
  for (let at = 0; at < size;) {
    const block = await file.read(at, Math.min(BLOCK_BYTES, size - at))
    refuseMixture(file)
    if (block.length === 0) return
    at += block.length
    yield block
  }
}

/** A name that nothing else in the folder has: `a.txt`, then `a (1).txt`, and so on. */
async function freeName(drive: DriveApi, path: Buffer, { prefix, names }: Folder): Promise<string> {
  const own = nameOf(path)
  const wanted = portable(own, prefix === '')
  const dot = wanted.lastIndexOf('.')
  const end = dot > 0 ? dot : wanted.length
  for (let n = 0; ; n++) {
    const name = n === 0 ? wanted : `${wanted.slice(0, end)} (${n})${wanted.slice(end)}`
    if (names.has(name)) continue
    // A file that has this name in the drive keeps it, even if it comes later.
    const isChanged = !own.equals(Buffer.from(name))
    if (
      isChanged &&
      (await drive.lstat(join(parentOf(path), name)).then(
        () => true,
        () => false,
      ))
    )
      continue
    names.add(name)
    return name
  }
}

/** Names in an archive are UTF-8. Windows treats a backslash as a separator, and a leading `A:` as a drive. */
function portable(name: Buffer, isAtTop: boolean): string {
  const escaped = (char: string): string => percentEncode(Buffer.from(char, 'latin1'))
  const text = isUtf8(name) ? name.toString() : name.toString('latin1').replace(/[\x80-\xff]/g, escaped)
  return (isAtTop ? text.replace(/^([a-z]):/i, '$1_') : text).replaceAll('\\', '_')
}

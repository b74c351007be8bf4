/** Copies between local folders and any drive, and describes both sides in a form that can be compared. */
import { createHash } from 'node:crypto'
import { hostXattrs } from '../../bin/xattrs.js'
import type { Path } from '../../lib/api.js'
import type { Comparer } from '../../lib/transfer/comparer.js'
import { contentOf } from '../../lib/transfer/content.js'
import { Copier, type CopyOptions } from '../../lib/transfer/copy.js'
import { HostFiles, join, type Files } from '../../lib/transfer/host.js'
import { Updater } from '../../lib/transfer/updater.js'
import { COPY } from './moving.js'

export const host = (): HostFiles => new HostFiles(hostXattrs())

export function copy(
  from: Files,
  to: Files,
  sources: string[],
  target: string,
  options?: Partial<CopyOptions>,
): Promise<unknown> {
  return new Copier(from, to, { ...COPY, onSkip() {}, ...options }).copy(sources, target)
}

/** `--update` of the contents of `source`. Returns the paths that were skipped. */
export async function update(
  from: Files,
  to: Files,
  source: string,
  target: string,
  comparer?: Comparer,
): Promise<string[]> {
  const skipped: string[] = []
  const updater = new Updater({
    from,
    to,
    comparer,
    copy: COPY,
    replaces: true,
    onSkip: (path) => skipped.push(path.toString()),
  })
  await updater.run([{ path: source, name: `${source}/` }], target)
  return skipped
}

/** The type, mode, time, links, extended attributes and contents of everything below `folder`, by relative path. */
export async function describe(files: Files, folder: Path, prefix = ''): Promise<Record<string, string>> {
  const found: Record<string, string> = {}
  for await (const { name, stats } of files.opendir(folder)) {
    const [path, key] = [join(folder, name), prefix + name.toString('latin1')]
    const facts: unknown[] = [stats.mode.toString(8), Math.round(stats.mtimeMs)]
    if (stats.type === 'symlink') facts.push(await files.readlink(path))
    else for (const xattr of await files.listXattrs(path)) facts.push(xattr, await files.getXattr(path, xattr))
    if (stats.type === 'directory') Object.assign(found, await describe(files, path, `${key}/`))
    if (stats.type === 'file') {
      const hash = createHash('md5')
      for await (const block of contentOf(files, path)) hash.update(block)
      facts.push(stats.nlink, hash.digest('hex'))
    }
    found[key] = facts.join(' ')
  }
  return found
}

/** Runs `before` ahead of each method of `files`. If it throws, the call fails. */
export function watched<T extends Files>(files: T, before: (call: string, args: unknown[]) => void): T {
  return new Proxy(files, {
    get(target, name: string) {
      const value: unknown = Reflect.get(target, name, target)
      if (typeof value !== 'function') return value
      return (...args: unknown[]): unknown => (before(name, args), value.apply(target, args))
    },
  })
}

/**
 * Keeps a copy of a folder up to date: `mirror-child.js FROM TO`. After the first scan, it looks only at the names that
 * events report. Prints "ready" once it is watching.
 */
import * as fs from 'node:fs'
import { constants } from 'node:os'
import { join } from 'node:path'

const [from, to] = process.argv.slice(2)
const watchers = new Map<string, fs.FSWatcher>()

function forget(path: string): void {
  for (const [watched, watcher] of watchers) {
    if (watched !== path && !watched.startsWith(`${path}/`)) continue
    watcher.close()
    watchers.delete(watched)
  }
  fs.rmSync(join(to, path), { recursive: true, force: true })
}

function copy(path: string): void {
  const [source, target] = [join(from, path), join(to, path)]
  const stats = fs.lstatSync(source)
  if (stats.isSymbolicLink()) return fs.symlinkSync(fs.readlinkSync(source), target)
  if (stats.isFile()) fs.writeFileSync(target, fs.readFileSync(source))
  else {
    const watcher = fs.watch(source, (_, name) => refresh(join(path, name!)))
    watchers.set(path, watcher)
    fs.mkdirSync(target, { recursive: true })
    for (const name of fs.readdirSync(source)) refresh(join(path, name))
  }
  fs.chmodSync(target, stats.mode)
}

function refresh(path: string): void {
  try {
    forget(path)
    copy(path)
  } catch (error) {
    const { code, errno } = error as { code: string; errno: number }
    // A directory that has just been moved may be unreachable for a moment (mount/moved-directories.ts).
    if (errno === -constants.errno.ESTALE) setTimeout(refresh, 10, path)
    // Otherwise the name has changed again, so another event follows.
    else if (!['ENOENT', 'ENOTDIR', 'EISDIR', 'EINVAL', 'ELOOP'].includes(code)) throw error
  }
}

copy('.')
console.log('ready')

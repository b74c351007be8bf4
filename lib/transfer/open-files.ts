import { constants, lstatSync, readFileSync, statSync } from 'node:fs'
import { isWithin } from '../util/mount-table.js'
import { linksIn, orElse, processFolders } from '../util/processes.js'

/** A shared, writable mapping in /proc/PID/maps. It outlives its descriptor. */
const MAPPED = /^\S+ .w.s \S+ \S+ \S+ +(\/.*)$/gm

/** The files below `roots` that a program can write to at any moment, as `DEVICE:INODE`. */
export function filesBeingWritten(roots: readonly Buffer[]): Set<string> {
  const folders = roots.map((root) => root.toString('latin1'))
  const isWanted = (path: string): boolean => folders.some((folder) => isWithin(path, folder))
  const found = new Set<string>()
  const add = (path: string): void => {
    const stats = orElse(undefined, () => statSync(Buffer.from(path, 'latin1')))
    if (stats?.isFile()) found.add(`${stats.dev}:${stats.ino}`)
  }
  for (const process of processFolders({ isAny: true })) {
    // The mode of the link shows how the file was opened.
    for (const { link, target } of linksIn(`${process}/fd`))
      if (isWanted(target) && orElse(0, () => lstatSync(link).mode) & constants.S_IWUSR) add(link)
    for (const [, path] of orElse('', () => readFileSync(`${process}/maps`, 'latin1')).matchAll(MAPPED))
      if (isWanted(path)) add(path)
  }
  return found
}

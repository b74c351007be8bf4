/** Finds the paths in several sources that have the same destination. */
import type { Path } from '../api.js'
import { join } from './host.js'
import type { Pair } from './pairs.js'

const namesOf = (path: Path): string[] => Buffer.from(path).toString('latin1').split('/').filter(Boolean)

/** Returns a function that says where the other sources would have a file for the destination of a pair. */
export function rivalsAmong(tops: readonly Pick<Pair, 'source' | 'to'>[]): (pair: Pair) => Path[] {
  const byDestination = new Map<string, Path[]>()
  for (const { source, to } of tops) {
    const key = namesOf(to).join('/')
    byDestination.set(key, [...(byDestination.get(key) ?? []), source])
  }
  return ({ source, to }) => {
    const names = namesOf(to)
    const paths: Path[] = []
    for (let depth = 0; depth <= names.length; depth++) {
      const rest = Buffer.from(names.slice(depth).join('/'), 'latin1')
      for (const top of byDestination.get(names.slice(0, depth).join('/')) ?? [])
        paths.push(rest.length > 0 ? join(top, rest) : top)
    }
    return paths.filter((path) => !Buffer.from(path).equals(Buffer.from(source)))
  }
}

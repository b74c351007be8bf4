/**
 * Expands wildcards in drive paths, which a shell cannot do unless the drive is mounted: `*`, `?`, `[a-z]` and `**`, as
 * in bash. They do not match a leading dot. A name that exists exactly as typed always takes precedence. Composed and
 * decomposed accents match each other, because they look the same.
 */
import type { DriveApi, Path } from '../api.js'
import { isDfsError } from '../errors.js'
import { bytes as bytesOf } from '../vfs/paths.js'

export interface Match {
  path: Path
  /** The text that replaces the last `names` names of the pattern, starting at the first name with a wildcard. */
  tail: Buffer
  names: number
}

export interface MatchOptions {
  /** For removing and moving: brackets are wildcards only together with `*` or `?`, because many names have them. */
  isCareful?: boolean
  /** In a path without wildcards, match accents exactly as typed. */
  isExact?: boolean
}

type Lookup = Pick<DriveApi, 'opendir' | 'lstat' | 'stat'>

const SLASH = 47
const WILD = /[*?]/
const BRACKETS = /\[[^/]+\]/

export function hasWildcards(path: Path, { isCareful = false }: MatchOptions = {}): boolean {
  const text = path.toString()
  return WILD.test(text) || (!isCareful && BRACKETS.test(text))
}

/**
 * Returns the matches of `path`, a pattern from the drive's root, sorted by name. The result is empty if the path
 * exists literally, or if nothing matches.
 */
export async function matches(drive: Lookup, path: Path, options: MatchOptions = {}): Promise<Match[]> {
  const isWild = hasWildcards(path, options)
  // eslint-disable-next-line no-control-regex
  if (!isWild && (options.isExact || !/[^\u0000-\u007f]/.test(path.toString()))) return []
  if (await isThere(drive, path)) return []
  const names = split(path)
  const first = isWild ? names.findIndex((name) => hasWildcards(name, options)) : 0
  // Try brackets literally first, because they are usually part of a name: `/[2024] *.jpg`.
  for (const withBrackets of isWild && BRACKETS.test(path.toString()) ? [false, true] : [false]) {
    const found = unique(await expand(drive, Buffer.from('/'), names, withBrackets))
    const directories = bytesOf(path).at(-1) === SLASH
    const kept = directories ? await keep(found, (one) => isDirectory(drive, one)) : found
    if (kept.length > 0) {
      return kept.map((one) => ({
        path: textOf(one),
        tail: joined(split(one).slice(first)),
        names: names.length - first,
      }))
    }
  }
  return []
}

/** The pattern as it was typed, with its wildcards replaced by the match. */
export function inPlace(typed: Path, { tail, names }: Match): Path {
  const parts = bytesOf(typed).toString('latin1').replace(/\/+$/, '').split('/')
  const before = parts.slice(0, Math.max(0, parts.length - names))
  return textOf(Buffer.concat([Buffer.from(before.map((part) => `${part}/`).join(''), 'latin1'), tail]))
}

async function expand(drive: Lookup, at: Buffer, names: Buffer[], withBrackets: boolean): Promise<Buffer[]> {
  const [name, ...rest] = names
  if (name === undefined) return [at]
  const isDeep = name.toString() === '**'
  const found = isDeep && rest.length > 0 ? await expand(drive, at, rest, withBrackets) : []
  const exact = below(at, name)
  if (!isDeep && (await isThere(drive, exact))) return expand(drive, exact, rest, withBrackets)
  const isLike = patternOf(isDeep ? '*' : name.toString(), withBrackets)
  const next: Buffer[] = []
  const folders = new Set<Buffer>()
  try {
    for await (const entry of drive.opendir(at)) {
      const text = entry.name.toString()
      // A leading dot must be matched explicitly.
      if ((text.startsWith('.') && !name.toString().startsWith('.')) || !isLike.test(text.normalize('NFC'))) continue
      const isWay = entry.type === 'directory' || (entry.type === 'symlink' && !isDeep)
      const path = below(at, entry.name)
      if (rest.length === 0 || isWay) next.push(path)
      if (entry.type === 'directory') folders.add(path)
    }
  } catch (error) {
    // The path leads through a file, or the folder has been removed.
    if (isDfsError(error, 'ENOTDIR') || isDfsError(error, 'ENOENT')) return found
    throw error
  }
  for (const one of next.sort(Buffer.compare)) {
    if (!isDeep) for (const path of await expand(drive, one, rest, withBrackets)) found.push(path)
    else if (rest.length === 0) found.push(one)
    // As in bash, `**` follows no symlink, which could lead to a folder above it.
    if (isDeep && folders.has(one)) for (const path of await expand(drive, one, names, withBrackets)) found.push(path)
  }
  return found
}

/** Converts one name of a shell pattern to a regular expression. */
export function patternOf(name: string, withBrackets: boolean): RegExp {
  const source = name
    .normalize('NFC')
    .replace(
      /\\(.)|\*+|\?|\[([!^]?)(\]?[^\]]*)\]|[\\^$.|+(){}[\]/-]/gsu,
      (all, escaped: string | undefined, not: string | undefined, set: string | undefined) => {
        if (escaped !== undefined) return quoted(escaped)
        if (all.startsWith('*')) return '.*'
        if (all === '?') return '.'
        if (set !== undefined && set !== '' && withBrackets)
          return `[${not ? '^' : ''}${set.replace(/[\\[\]^]/g, '\\$&')}]`
        return [...all].map(quoted).join('')
      },
    )
  try {
    return new RegExp(`^${source}$`, 'su')
  } catch {
    // An invalid range, such as [z-a].
    return new RegExp(`^${[...name].map(quoted).join('')}$`, 'su')
  }
}

function quoted(character: string): string {
  return character.replace(/[\\^$.*+?()[\]{}|/]/g, '\\$&')
}

function isThere(drive: Lookup, path: Path): Promise<boolean> {
  return drive.lstat(path).then(
    () => true,
    (error: unknown) => !isDfsError(error, 'ENOENT') && !isDfsError(error, 'ENOTDIR'),
  )
}

function isDirectory(drive: Lookup, path: Path): Promise<boolean> {
  return drive.stat(path).then(
    ({ type }) => type === 'directory',
    () => false,
  )
}

async function keep(paths: Buffer[], test: (path: Buffer) => Promise<boolean>): Promise<Buffer[]> {
  const kept = []
  for (const path of paths) if (await test(path)) kept.push(path)
  return kept
}

function unique(paths: Buffer[]): Buffer[] {
  return [...new Map(paths.map((path) => [path.toString('latin1'), path])).values()]
}

function split(path: Path): Buffer[] {
  return bytesOf(path)
    .toString('latin1')
    .split('/')
    .filter((name) => name !== '' && name !== '.')
    .map((name) => Buffer.from(name, 'latin1'))
}

function joined(names: Buffer[]): Buffer {
  return Buffer.concat(names.flatMap((name, i) => (i === 0 ? [name] : [Buffer.from('/'), name])))
}

function below(directory: Buffer, name: Buffer): Buffer {
  return Buffer.concat(directory.length === 1 ? [directory, name] : [directory, Buffer.from('/'), name])
}

/** Returns a string if the path is valid UTF-8, otherwise a Buffer. */
function textOf(path: Buffer): Path {
  const text = path.toString()
  return Buffer.from(text).equals(path) ? text : path
}

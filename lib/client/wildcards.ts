/**
 * Wildcards in paths of the drive, which no shell can expand where it is not mounted: `*`, `?`, `[a-z]` and `**`, as
 * in bash. They do not match a first dot. A name that is there as it was typed always comes first. Accents may be
 * composed or decomposed: both look the same.
 */
import type { DriveApi, Path } from '../api.js'
import { isDfsError } from '../errors.js'
import { bytes as bytesOf } from '../vfs/paths.js'

export interface Match {
  path: Path
  /** What stands in the place of the pattern's last `names` names: from the first one with a wildcard on. */
  tail: Buffer
  names: number
}

export interface MatchOptions {
  /** For what is to be removed or moved: brackets count only beside a `*` or `?`, for many names have them. */
  isCareful?: boolean
  /** Accents as they were typed. */
  isExact?: boolean
}

type Lookup = Pick<DriveApi, 'opendir' | 'lstat' | 'stat'>

const SLASH = 47
const WILD = /[*?]/
const BRACKETS = /\[[^/]+\]/
/** Symlinks to folders above could lead around for ever. */
const MAX_DEPTH = 64

export function hasWildcards(path: Path, { isCareful = false }: MatchOptions = {}): boolean {
  const text = path.toString()
  return WILD.test(text) || (!isCareful && BRACKETS.test(text))
}

/**
 * What `path`, from the drive's root, stands for, in the order of names; nothing if it is there itself, or if nothing
 * is like it.
 */
export async function matches(drive: Lookup, path: Path, options: MatchOptions = {}): Promise<Match[]> {
  const isWild = hasWildcards(path, options)
  // eslint-disable-next-line no-control-regex
  if (!isWild && (options.isExact || !/[^\u0000-\u007f]/.test(path.toString()))) return []
  if (await isThere(drive, path)) return []
  const names = split(path)
  const first = isWild ? names.findIndex((name) => hasWildcards(name, options)) : 0
  // Most names that hold brackets are no patterns: `/[2024] *.jpg`.
  for (const withBrackets of isWild && BRACKETS.test(path.toString()) ? [false, true] : [false]) {
    const found = await expand(drive, Buffer.from('/'), names, withBrackets, 0)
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

/** The pattern as it was typed, with what it matched in the place of its wildcards. */
export function inPlace(typed: Path, { tail, names }: Match): Path {
  const parts = bytesOf(typed).toString('latin1').replace(/\/+$/, '').split('/')
  const before = parts.slice(0, Math.max(0, parts.length - names))
  return textOf(Buffer.concat([Buffer.from(before.map((part) => `${part}/`).join(''), 'latin1'), tail]))
}

async function expand(
  drive: Lookup,
  at: Buffer,
  names: Buffer[],
  withBrackets: boolean,
  depth: number,
): Promise<Buffer[]> {
  const [name, ...rest] = names
  if (name === undefined) return [at]
  const isDeep = name.toString() === '**'
  const found = isDeep && rest.length > 0 ? await expand(drive, at, rest, withBrackets, depth) : []
  const exact = below(at, name)
  if (!isDeep && (await isThere(drive, exact))) return expand(drive, exact, rest, withBrackets, depth)
  const isLike = patternOf(isDeep ? '*' : name.toString(), withBrackets)
  const next: Buffer[] = []
  try {
    for await (const entry of drive.opendir(at)) {
      const text = entry.name.toString()
      // A first dot has to be typed.
      if ((text.startsWith('.') && !name.toString().startsWith('.')) || !isLike.test(text.normalize('NFC'))) continue
      const isWay = entry.type === 'directory' || (entry.type === 'symlink' && !isDeep)
      if (rest.length === 0 || isWay) next.push(below(at, entry.name))
    }
  } catch (error) {
    // A file on the way, or a folder that has gone.
    if (isDfsError(error, 'ENOTDIR') || isDfsError(error, 'ENOENT')) return found
    throw error
  }
  for (const one of next.sort(Buffer.compare)) {
    if (!isDeep) found.push(...(await expand(drive, one, rest, withBrackets, depth)))
    else if (rest.length === 0) found.push(one)
    if (isDeep && depth < MAX_DEPTH && (rest.length > 0 || (await isDirectory(drive, one))))
      found.push(...(await expand(drive, one, names, withBrackets, depth + 1)))
  }
  return unique(found)
}

/** As a shell reads one name of a pattern. */
function patternOf(name: string, withBrackets: boolean): RegExp {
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
    // A range that runs backwards, as [z-a].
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

/** Text where it is UTF-8. */
function textOf(path: Buffer): Path {
  const text = path.toString()
  return Buffer.from(text).equals(path) ? text : path
}

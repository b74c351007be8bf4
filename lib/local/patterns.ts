/** The names of folders that stay on the device where they are created. They are settings of the drive. */
import type { LocalPatterns } from '../api/local.js'
import { fail } from '../errors.js'
import { isInGitDirectory } from '../git/directories.js'
import { MAX_NAME_BYTES } from '../limits.js'
import type { Settings } from '../tree/settings.js'
import type { Tree } from '../tree/tree.js'
import type { Posix } from '../vfs/posix.js'
import type { Place } from './side.js'

/** Every mkdir is compared with all patterns. */
const MAX_PATTERNS = 256

export interface PatternsHost {
  readonly tree: Tree
  readonly keys: { readonly canWrite: boolean }
  readonly settings: Pick<Settings, 'localPatterns' | 'setLocalPattern'>
  readonly posix: Pick<Posix, 'syncNames'>
}

interface Parsed {
  readonly from: readonly string[]
  readonly valid: readonly string[]
  readonly characters: readonly string[][]
}

export class Patterns {
  readonly #host: PatternsHost
  #parsed: Parsed | undefined

  constructor(host: PatternsHost) {
    this.#host = host
  }

  get status(): LocalPatterns {
    return { patterns: [...this.#current().valid] }
  }

  get isEmpty(): boolean {
    return this.#current().valid.length === 0
  }

  /** Whether a pattern applies to a new folder. None does inside a git directory, which must stay in one piece. */
  matches({ dir, name }: Place): boolean {
    const { characters } = this.#current()
    if (characters.length === 0 || !this.#host.keys.canWrite) return false
    const given = [...name.toString()]
    return characters.some((pattern) => isMatch(pattern, given)) && !isInGitDirectory(this.#host.tree, dir)
  }

  /** Throws USAGE and EROFS, and adds none of the patterns then. */
  add(given: readonly string[]): Promise<LocalPatterns> {
    const patterns = given.map(normalized)
    for (const pattern of patterns) {
      const fault = foreignSyntaxOf(pattern) ?? faultOf(pattern)
      if (fault) throw fail('USAGE', `cannot use "${pattern}" as a pattern: ${fault}`)
    }
    if (new Set([...this.#current().valid, ...patterns]).size > MAX_PATTERNS)
      throw fail('USAGE', `a drive can have at most ${MAX_PATTERNS} patterns for local folders`)
    return this.#set(patterns, true)
  }

  /** Throws ENOENT and EROFS, and removes none of the patterns then. */
  remove(given: readonly string[]): Promise<LocalPatterns> {
    const patterns = given.map((pattern) => (this.#current().valid.includes(pattern) ? pattern : normalized(pattern)))
    const unknown = patterns.find((pattern) => !this.#current().valid.includes(pattern))
    if (unknown !== undefined) throw fail('ENOENT', `there is no pattern "${unknown}"; list them with dfs local`)
    return this.#set(patterns, false)
  }

  async #set(patterns: readonly string[], isOn: boolean): Promise<LocalPatterns> {
    const { keys, settings, posix } = this.#host
    if (!keys.canWrite) throw fail('EROFS', 'this store has a read-only key')
    for (const pattern of patterns) settings.setLocalPattern(pattern, isOn)
    await posix.syncNames()
    return this.status
  }

  /** A pattern that this version of dfs would have refused is ignored. */
  #current(): Parsed {
    const from = this.#host.settings.localPatterns
    if (this.#parsed?.from === from) return this.#parsed
    const valid = from.filter((pattern) => faultOf(pattern) === undefined).sort()
    return (this.#parsed = { from, valid, characters: valid.map((pattern) => [...pattern]) })
  }
}

export function matchesAny(patterns: readonly string[], name: Buffer): boolean {
  return patterns.some((pattern) => isMatch([...pattern], [...name.toString()]))
}

/** Drops what means nothing more in a .gitignore or .stignore file. Shells also complete a folder with a slash. */
function normalized(pattern: string): string {
  return pattern.trim().replace(/^(\*\*\/)+(?=.)|(?<=.)\/$/g, '')
}

/** These are valid names, and older versions have accepted them, but in a pattern they are the syntax of another tool. */
function foreignSyntaxOf(pattern: string): string | undefined {
  if (/^(#|\/\/)/.test(pattern)) return 'it is a comment; use ? to match a leading #'
  if (pattern.startsWith('(?d)')) return 'dfs never deletes a local folder, so leave out (?d)'
  if (pattern.startsWith('(?i)')) return 'patterns are case-sensitive; add one for each spelling'
  if (/\{.*\}/.test(pattern)) return 'braces are not supported; add one pattern for each name'
  return undefined
}

function faultOf(pattern: string): string | undefined {
  if (pattern.includes('/')) return 'a pattern is a name without a slash; for one folder, run dfs local make PATH'
  if (pattern === '' || pattern === '.' || pattern === '..') return 'no folder can have that name'
  if (/^[*?]+$/.test(pattern)) return 'it must contain more than wildcards'
  if (/^!|[[\]\\]/.test(pattern)) return 'only the wildcards * and ? are supported'
  if (/[\p{Cc}\p{Cs}\ufffd]/u.test(pattern)) return 'it must be valid UTF-8 without control characters'
  if (Buffer.byteLength(pattern) > MAX_NAME_BYTES) return `it is longer than ${MAX_NAME_BYTES} bytes`
  return undefined
}

/** Backtracks only to the last `*`, so the time is at most the product of the two lengths. */
function isMatch(pattern: readonly string[], name: readonly string[]): boolean {
  let [p, n, star, starEnd] = [0, 0, -1, 0]
  while (n < name.length) {
    if (pattern[p] === '*') [star, starEnd] = [p++, n]
    else if (pattern[p] === '?' || pattern[p] === name[n]) [p, n] = [p + 1, n + 1]
    else if (star >= 0) [p, n] = [star + 1, ++starEnd]
    else return false
  }
  while (pattern[p] === '*') p++
  return p === pattern.length
}

/**
 * Parses a `.env` file leniently, accepting the syntax of shells, Docker and other programs: any kind of quotes,
 * `$NAME`, `export` and comments. dfs takes only its own settings. The rest belongs to other programs, so a file
 * without dfs settings never causes an error.
 */
import { closeSync, constants, fstatSync, openSync, readSync } from 'node:fs'
import { hostname, homedir, userInfo } from 'node:os'
import { decodeText, INVISIBLE, isMisread, NOT_UTF8 } from '../util/text.js'

/** Settings take a few lines. A larger file is something else with the same name. */
const MAX_FILE_BYTES = 1024 * 1024
/** How long to wait for data from a named pipe, which a password manager may use. */
const PIPE_MS = 1000
const PIPE_POLL_MS = 20

/** The value that one line assigns to a setting. */
export interface Entry {
  value: string
  /** The value as commit c1b247c parsed it. An existing store may be in a folder of that name. */
  literal: string
  /** Why the value cannot be used. */
  problem?: string
}

export interface EnvLines {
  entries: Map<string, Entry>
  /** Warnings about lines that were not understood but may be meant for dfs. */
  notices: string[]
}

/**
 * Returns the text of the file, or undefined if it is a folder. Throws the errors of opening it, and an Error if it
 * cannot be read completely.
 */
export function readEnvText(path: string): string | undefined {
  const fd = openSync(path, constants.O_RDONLY | constants.O_NONBLOCK)
  try {
    const stat = fstatSync(fd)
    if (stat.isDirectory()) return undefined
    const untilMs = performance.now() + (stat.isFIFO() ? PIPE_MS : 0)
    const parts: Buffer[] = []
    for (let length = 0; ;) {
      const part = Buffer.alloc(64 * 1024)
      const bytes = readSome(fd, part)
      if (bytes !== undefined && bytes > 0) {
        parts.push(part.subarray(0, bytes))
        length += bytes
        if (length > MAX_FILE_BYTES) throw new Error(`it is larger than ${MAX_FILE_BYTES / 1024} KiB`)
        continue
      }
      // A pipe also reports end of file before a writer has opened it.
      if (bytes === 0 && (!stat.isFIFO() || length > 0)) return decodeText(Buffer.concat(parts))
      if (performance.now() > untilMs) throw new Error('it is a named pipe that no program is writing to')
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, PIPE_POLL_MS)
    }
  } finally {
    closeSync(fd)
  }
}

/** Returns 0 at end of file, and undefined if a pipe has no data yet. */
function readSome(fd: number, part: Buffer): number | undefined {
  try {
    return readSync(fd, part)
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'EAGAIN') return undefined
    throw error
  }
}

/** An assignment, with the prefixes that various shells and programs use. */
const LINE =
  /^\s*(?:(?:export|set|setx|declare -x|env)\s+|\$env:)?(["']?)([A-Za-z_][A-Za-z0-9_-]*)\1\s*[=:]\s*(.*?)\s*$/i
const COMMENT = /^\s*(?:#|;|\/\/|rem\b|$)/i
const CLOSING: Record<string, string> = {
  '"': '"',
  "'": "'",
  '`': '`',
  '\u201c': '\u201d\u201c',
  '\u201d': '\u201d',
  '\u201e': '\u201c\u201d',
  '\u2018': '\u2019\u2018',
  '\u2019': '\u2019',
  '\u201a': '\u2018\u2019',
  '\u00ab': '\u00bb',
  '\u00bb': '\u00ab',
}
/** The prefix of settings that belong to dfs alone, in upper case. */
const OWN = 'DFS_'

/** Parses the settings in `names`. `$NAME` expands to a variable of `env`, or to one that an earlier line sets. */
export function parseEnvLines(text: string, names: readonly string[], env: NodeJS.ProcessEnv): EnvLines {
  const entries = new Map<string, Entry>()
  const notices: string[] = []
  const set: NodeJS.ProcessEnv = {}
  for (const [i, whole] of text
    .replace(INVISIBLE, '')
    .split(/\r\0?\n|\r|\n/)
    .entries()) {
    // A setting in UTF-16 without a byte-order mark must be reported. Ignoring it could select another store.
    const line = whole.replaceAll('\0', '')
    if (COMMENT.test(line)) continue
    const [, , given, raw] = LINE.exec(line) ?? []
    const name = given === undefined ? undefined : nameOf(given, names)
    if (given === undefined || raw === undefined || name === undefined) {
      const near = likely(given ?? /^\W*(\w+)/.exec(line)?.[1] ?? '', names)
      if (near !== undefined) notices.push(`cannot parse line ${i + 1}; did you mean ${near}=VALUE?`)
      if (given !== undefined) set[given] = valueOf(raw, { ...env, ...set }).value
      continue
    }
    const read = valueOf(raw, { ...env, ...set })
    if (line !== whole || isMisread(read.value)) read.problem = `the value ${NOT_UTF8}`
    if (read.problem !== undefined) read.problem = `line ${i + 1}: ${read.problem}`
    entries.set(name, { ...read, literal: literalOf(raw) })
    set[name] = read.value
  }
  return { entries, notices }
}

/** The setting that a name refers to. Only DFS_ names may be spelled loosely: others may belong to other programs. */
function nameOf(given: string, names: readonly string[]): string | undefined {
  if (names.includes(given)) return given
  const upper = given.toUpperCase().replaceAll('-', '_')
  return upper.startsWith(OWN) && names.includes(upper) ? upper : undefined
}

/** The setting that was meant by a mistyped name, or by a line without = or :. */
export function likely(given: string, names: readonly string[]): string | undefined {
  const upper = given.toUpperCase()
  if (names.includes(given)) return given
  return upper.startsWith(OWN) ? names.find((name) => name.startsWith(OWN) && distance(upper, name) <= 2) : undefined
}

/** Edit distance: the number of insertions, deletions, substitutions and swaps of adjacent characters. */
function distance(a: string, b: string): number {
  const rows: number[][] = []
  for (let i = 0; i <= a.length; i++) {
    rows.push([i])
    for (let j = 1; j <= b.length; j++) {
      if (i === 0) {
        rows[0].push(j)
        continue
      }
      const swapped =
        i > 1 && j > 1 && a[i - 1] === b[j - 2] && a[i - 2] === b[j - 1] ? rows[i - 2][j - 2] + 1 : Infinity
      rows[i].push(
        Math.min(rows[i - 1][j] + 1, rows[i][j - 1] + 1, rows[i - 1][j - 1] + (a[i - 1] === b[j - 1] ? 0 : 1), swapped),
      )
    }
  }
  return rows[a.length][b.length]
}

/** Parses a value like a shell, except that spaces need no quotes and a trailing semicolon is dropped. */
function valueOf(raw: string, env: NodeJS.ProcessEnv): { value: string; problem?: string } {
  let value = ''
  let rest = raw
  while (CLOSING[rest[0]] !== undefined) {
    const [open] = rest
    const length = closingAt(rest, CLOSING[open], open === '"')
    if (length < 0) return { value: raw, problem: `the quote ${open} is not closed` }
    const inner = rest.slice(1, length)
    if (open === "'" || open === '`') value += inner
    else {
      const expanded = expand(inner.replace(/\\(["\\])/g, '$1'), env)
      if (expanded.problem !== undefined) return expanded
      value += expanded.value
    }
    rest = rest.slice(length + 1)
  }
  const plain = rest
    .replace(/(^|\s+)#.*$/, '')
    .replace(/[\s;,]+$/, '')
    .replace(/\\ /g, ' ')
  const expanded = expand(plain, env)
  return { ...expanded, value: value + expanded.value }
}

function closingAt(text: string, closing: string, hasEscapes: boolean): number {
  for (let at = 1; at < text.length; at++) {
    if (hasEscapes && text[at] === '\\') at++
    else if (closing.includes(text[at])) return at
  }
  return -1
}

function expand(text: string, env: NodeJS.ProcessEnv): { value: string; problem?: string } {
  let problem: string | undefined
  const value = text.replace(
    /\$(?:\{(\w+)(?::?-([^}]*))?\}|([A-Za-z_]\w*)|(\())/g,
    (
      all,
      braced: string | undefined,
      standard: string | undefined,
      bare: string | undefined,
      command: string | undefined,
    ) => {
      const name = braced ?? bare ?? ''
      const found = env[name] || standard || (command ? undefined : ofMachine(name))
      if (found === undefined)
        problem ??= command
          ? 'command substitution is not supported'
          : `${name} is not set; write the value itself, or put it in single quotes`
      return found ?? all
    },
  )
  return { value, ...(problem !== undefined && { problem }) }
}

/** Fallbacks for the variables that shells define by themselves. */
function ofMachine(name: string): string | undefined {
  switch (name) {
    case 'HOME':
      return homedir()
    case 'HOST':
    case 'HOSTNAME':
      return hostname()
    case 'USER':
    case 'LOGNAME':
      // A container may run as a user without a name.
      try {
        return userInfo().username
      } catch {
        return undefined
      }
    default:
      return undefined
  }
}

function literalOf(raw: string): string {
  const quoted = /^(["'])(.*?)\1\s*(?:#.*)?$/.exec(raw)
  return quoted ? quoted[2] : raw.replace(/(^|\s+)#.*$/, '')
}

/**
 * Cleans the value of an environment variable. A shell that sources a Windows file leaves a trailing carriage return,
 * and Docker leaves the quotes.
 */
export function cleanVariable(value: string): string {
  const text = value.replace(INVISIBLE, '').trim()
  return text.length > 1 && CLOSING[text[0]]?.includes(text.at(-1)!) ? text.slice(1, -1) : text
}

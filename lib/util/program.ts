/**
 * Identifies the running program by a hash of its code, which does not depend on where or when it was installed. A
 * daemon keeps running while its program is replaced on disk (`npm ci` removes it for seconds), and commands of the new
 * version then talk to the old daemon.
 */
import { createHash } from 'node:crypto'
import { readdirSync, readFileSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'

/** dist/, and its folders with the code of the daemon, its threads and the command line. */
const CODE = fileURLToPath(new URL('../..', import.meta.url))
const FOLDERS = ['bin', 'lib', 'mount']
/** The id of a packed program. .ci/pack.mjs embeds it in the code and writes it to a file next to the code. */
declare const PACKED_PROGRAM: string | undefined
const PACKED = typeof PACKED_PROGRAM === 'string' ? PACKED_PROGRAM : undefined
const PACKED_NOW = new URL('../../packed/id', import.meta.url)

let started: Promise<string> | undefined
/** The result of `started`, once it has resolved. */
let startedAs: string | undefined

/** Returns the id of the program that is on disk now, or undefined if it cannot be read completely. */
function programNow(): string | undefined {
  try {
    if (PACKED !== undefined) return readFileSync(PACKED_NOW, 'latin1')
    return idOf(names().map((name) => [name, readFileSync(join(CODE, name))]))
  } catch {
    return undefined
  }
}

/** Returns the id of the running program, as it was on disk at the first call. A daemon calls this at startup. */
export function runningProgram(): Promise<string> {
  return (started ??= (PACKED !== undefined ? Promise.resolve(PACKED) : read()).then((id) => (startedAs = id)))
}

async function read(): Promise<string> {
  const files: [string, Buffer][] = []
  try {
    for (const name of names()) files.push([name, await readFile(join(CODE, name))])
  } catch {
    /* The program is already being replaced, so this id will match no version. */
  }
  return idOf(files)
}

/**
 * Whether the program on disk differs from the running one, or is missing. Always false until `runningProgram` has
 * resolved.
 */
export function isProgramReplaced(): boolean {
  return startedAs !== undefined && programNow() !== startedAs
}

/** Adds a warning to a daemon's status if the program that it reports differs from the one that this process runs. */
export async function compareProgram<S extends { warnings?: string[] }>(status: S & { program?: string }): Promise<S> {
  const { program, ...rest } = status
  if (program === (await runningProgram())) return rest as unknown as S
  return { ...rest, warnings: [...(status.warnings ?? []), OTHER_PROGRAM] } as unknown as S
}

export const OTHER_PROGRAM = 'the daemon is running a different version of dfs than this command; run dfs restart'

function names(): string[] {
  return FOLDERS.flatMap((folder) =>
    readdirSync(join(CODE, folder), { recursive: true, encoding: 'utf8' }).map((name) => join(folder, name)),
  )
    .filter((name) => name.endsWith('.js'))
    .sort()
}

function idOf(files: [string, Buffer][]): string {
  const hash = createHash('sha256')
  for (const [name, text] of files) hash.update(`${name}\0${text.length}\0`).update(text)
  return hash.digest('base64url').slice(0, 16)
}

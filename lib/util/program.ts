/**
 * Which program runs: told by its code, so that it is the same wherever and whenever it was installed. A daemon lives on while
 * its program on the disk is replaced (`npm ci` takes it away for seconds), and a command of the new one talks to it.
 */
import { createHash } from 'node:crypto'
import { readdirSync, readFileSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'

/** dist/lib: what a daemon, its threads and the command line share. */
const CODE = fileURLToPath(new URL('..', import.meta.url))
/** Of a packed program, which .ci/pack.mjs puts in its code and beside it. */
declare const PACKED_PROGRAM: string | undefined
const PACKED = typeof PACKED_PROGRAM === 'string' ? PACKED_PROGRAM : undefined
const PACKED_NOW = new URL('../../packed/id', import.meta.url)

let started: Promise<string> | undefined
/** As `started`, when it is known. */
let startedAs: string | undefined

/** Of what is on the disk at this moment; undefined if it is not all there. */
function programNow(): string | undefined {
  try {
    if (PACKED !== undefined) return readFileSync(PACKED_NOW, 'latin1')
    return idOf(names().map((name) => [name, readFileSync(join(CODE, name))]))
  } catch {
    return undefined
  }
}

/** What this process runs, as it was on the disk at the first call: a daemon asks when it starts. */
export function runningProgram(): Promise<string> {
  return (started ??= (PACKED !== undefined ? Promise.resolve(PACKED) : read()).then((id) => (startedAs = id)))
}

async function read(): Promise<string> {
  const files: [string, Buffer][] = []
  try {
    for (const name of names()) files.push([name, await readFile(join(CODE, name))])
  } catch {
    /* being replaced already: equal to none */
  }
  return idOf(files)
}

/** Whether the program on the disk is another than the one that runs, or gone. False in a process that never asked what it runs. */
export function isProgramReplaced(): boolean {
  return startedAs !== undefined && programNow() !== startedAs
}

/** Says in the status of a daemon, which has told what it runs, if this process runs something else. */
export async function compareProgram<S extends { warnings?: string[] }>(status: S & { program?: string }): Promise<S> {
  const { program, ...rest } = status
  if (program === (await runningProgram())) return rest as unknown as S
  return { ...rest, warnings: [...(status.warnings ?? []), OTHER_PROGRAM] } as unknown as S
}

const OTHER_PROGRAM =
  'the daemon runs another version of dfs than this command: it was started before dfs was updated, and goes on as it was. ' +
  'To renew it, run dfs stop, then dfs mount again; of a service, dfs service restart'

function names(): string[] {
  return readdirSync(CODE, { recursive: true, encoding: 'utf8' })
    .filter((name) => name.endsWith('.js'))
    .sort()
}

function idOf(files: [string, Buffer][]): string {
  const hash = createHash('sha256')
  for (const [name, text] of files) hash.update(`${name}\0${text.length}\0`).update(text)
  return hash.digest('base64url').slice(0, 16)
}

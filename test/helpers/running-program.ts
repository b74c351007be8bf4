/** A program that keeps files open, mapped and locked while a test restarts the daemon under it. */
import { spawn } from 'node:child_process'
import { createInterface } from 'node:readline'
import type { Assert } from 'brittle'
import { need } from './programs.js'

const INTERPRETER = `
import ctypes, errno, fcntl, json, mmap, os, sqlite3, sys
from os import *
def text(path):
    with __builtins__.open(path) as file: return file.read()
def lock(fd): fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
for line in sys.stdin:
    *steps, last = json.loads(line)
    try:
        for step in steps: exec(step)
        result = eval(last)
    except OSError as error: result = errno.errorcode[error.errno]
    except sqlite3.Error as error: result = str(error)
    print(json.dumps(result.decode() if isinstance(result, bytes) else result, default=str), flush=True)
`

export class RunningProgram {
  readonly pid: number
  readonly #send: (line: string) => void
  readonly #lines: AsyncIterator<string>

  /** `prefix` is a command that runs it, for example as another user. */
  constructor(t: Pick<Assert, 'teardown'>, prefix: readonly string[] = []) {
    need('python3')
    const [program, ...args] = [...prefix, '/usr/bin/python3', '-c', INTERPRETER]
    const child = spawn(program, args, { cwd: '/', stdio: ['pipe', 'pipe', 'inherit'] })
    t.teardown(() => void child.kill('SIGKILL'), { force: true })
    this.pid = child.pid!
    this.#send = (line) => void child.stdin.write(line)
    this.#lines = createInterface(child.stdout)[Symbol.asyncIterator]()
  }

  /**
   * Runs Python statements, which see the module `os`. Returns the value of the last one, which is an expression, or the
   * name of the errno with which any has failed.
   */
  async do(...steps: string[]): Promise<unknown> {
    this.#send(`${JSON.stringify(steps)}\n`)
    const line = await this.#lines.next()
    if (line.done) throw new Error(`the program has died during ${steps.join('; ')}`)
    return JSON.parse(line.value)
  }

  /** Runs statements that must not fail. */
  async must(...steps: string[]): Promise<void> {
    const result = await this.do(...steps, '0')
    if (result !== 0) throw new Error(`${steps.join('; ')}: ${String(result)}`)
  }
}

/** Starts a program whose working directory is `dir`, which it creates if necessary. */
export async function programIn(
  t: Pick<Assert, 'teardown'>,
  dir: string,
  prefix?: readonly string[],
): Promise<RunningProgram> {
  const program = new RunningProgram(t, prefix)
  await program.must(`makedirs('${dir}', exist_ok=True)`, `chdir('${dir}')`)
  return program
}

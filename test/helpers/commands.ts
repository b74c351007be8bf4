/**
 * Runs dfs commands. Loading the program costs a short command nine tenths of its CPU time, so tests run one command
 * after another in the same process (command-child.ts). The command still parses its arguments, reads its environment,
 * prints and chooses its exit code. The long tier, benchmarks and soaks start a process for each command.
 */
import { fork, type ChildProcess } from 'node:child_process'
import type { Socket } from 'node:net'
import { join } from 'node:path'
import type { CommandAnswer, CommandRequest } from './command-child.js'
import { withoutSession } from './no-session.js'
import { REPOSITORY, run, type Ran, type RunOptions } from './run.js'

export const DFS = join(REPOSITORY, 'dist/bin/dfs.js')

/** Arguments with which a command keeps running, or uses the real descriptors of its process. */
const OWN_PROCESS =
  /^(serve|service|bootstrap|cluster|web|records|-f|--foreground|--passphrase-command|--tool|\/dev\/std\w+)(=|$)/
/** Variables that are read when a process starts, or that make a command use its real descriptors. */
const OWN_ENVIRONMENT = /^(NODE_(?!(ID|HOST|PORT)$)|DFS_KNOBS|DFS_PASSPHRASE_COMMAND|LD_|UV_|SSL_|LC_|LANG|TZ)/

const idle: CommandProcess[] = []
let isReusing = false

export function reuseCommandProcesses(): void {
  isReusing = true
}

/** Runs `program`, which is this dfs or a released one, and returns its output whatever the exit code is. */
export function runDfs(program: string, args: readonly string[], options: RunOptions): Promise<Ran> {
  const { env = process.env, uid, gid } = options
  const needsOwn =
    program !== DFS ||
    (uid ?? gid) !== undefined ||
    args.some((arg) => OWN_PROCESS.test(arg)) ||
    Object.keys(env).some((name) => OWN_ENVIRONMENT.test(name) && env[name] !== process.env[name])
  if (!isReusing || needsOwn) return run(process.execPath, [program, ...args], options)
  return (idle.pop() ?? new CommandProcess()).run(args, options)
}

/** Ends with this process, or when a command has left something open. */
class CommandProcess {
  readonly #child: ChildProcess
  #answer: CommandAnswer | undefined
  /** The report of an uncaught exception. */
  #stderr = ''
  #finish: (ran: Ran) => void = () => {}

  constructor() {
    this.#child = fork(new URL('./command-child.js', import.meta.url), {
      cwd: '/',
      execArgv: [],
      serialization: 'advanced',
      // Not /dev/null, which a command closes when it exits (bin/exit.ts).
      stdio: ['pipe', 'pipe', 'pipe', 'ipc'],
    })
    this.#child.stdout!.resume()
    this.#child.stderr!.setEncoding('utf8').on('data', (text: string) => (this.#stderr += text))
    this.#child.on('message', (answer: CommandAnswer) => {
      this.#answer = answer
      if (answer.isReusable) this.#end(answer.code, null, true)
      else this.#child.kill('SIGKILL')
    })
    this.#child.on('close', (code, signal) => {
      if (idle.includes(this)) idle.splice(idle.indexOf(this), 1)
      if (this.#answer) this.#end(this.#answer.code, null, false)
      else this.#end(code ?? -1, signal, false)
    })
  }

  async run(args: readonly string[], { env, cwd, input, timeoutMs }: RunOptions): Promise<Ran> {
    const timer = timeoutMs ? setTimeout(() => this.#child.kill('SIGKILL'), timeoutMs) : undefined
    const finished = new Promise<Ran>((resolve) => (this.#finish = resolve))
    this.#keepAlive('ref')
    this.#child.send({
      argv: [process.execPath, DFS, ...args],
      env: { ...withoutSession(env) },
      cwd: cwd ?? process.cwd(),
      input: Buffer.from(input ?? ''),
    } satisfies CommandRequest)
    return finished.finally(() => clearTimeout(timer))
  }

  #end(code: number, signal: NodeJS.Signals | null, isReusable: boolean): void {
    const { stdout = '', stderr = '' } = this.#answer ?? {}
    this.#finish({ code, signal, stdout, stderr: stderr + this.#stderr })
    this.#answer = undefined
    this.#stderr = ''
    if (!isReusable) return
    this.#keepAlive('unref')
    idle.push(this)
  }

  #keepAlive(how: 'ref' | 'unref'): void {
    const pipes = this.#child.stdio.slice(0, 3) as Socket[]
    for (const handle of [this.#child, this.#child.channel, ...pipes]) handle?.[how]()
  }
}

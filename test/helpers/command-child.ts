/** The process of commands.ts. For each request, it sets up `process` as a shell would, and runs the command line. */
import './sparse-reserves.js'
import { fstatSync, readdirSync } from 'node:fs'
import { Readable, Writable } from 'node:stream'
import { setTimeout as sleep } from 'node:timers/promises'
import { program } from '../../bin/program.js'

export interface CommandRequest {
  argv: string[]
  env: NodeJS.ProcessEnv
  cwd: string
  input: Buffer
}

export interface CommandAnswer {
  code: number
  stdout: string
  stderr: string
  /** False if the command has left a file or socket open, which only the end of its process releases. */
  isReusable: boolean
}

/** Sockets close a moment after a command has destroyed them. */
const CLOSING_MS = 5

const exit = process.exit.bind(process)
const umask = process.umask(0o022)
const openAtStart = openFiles()
const listenersAtStart = process.listeners('exit')
let runs = 0

function openFiles(): number {
  const isFileOrSocket = (fd: string): boolean => {
    try {
      const stats = fstatSync(Number(fd))
      return stats.isFile() || stats.isDirectory() || stats.isSocket()
    } catch (error) {
      // The listing includes its own descriptor, which is closed by now.
      return (error as NodeJS.ErrnoException).code !== 'EBADF'
    }
  }
  return readdirSync('/proc/self/fd').filter(isFileOrSocket).length
}

function capture(name: 'stdout' | 'stderr'): () => string {
  const parts: Buffer[] = []
  const write = (part: Buffer, _: unknown, done: () => void): void => {
    parts.push(Buffer.from(part))
    done()
  }
  Object.defineProperty(process, name, { configurable: true, value: new Writable({ write }) })
  return () => Buffer.concat(parts).toString()
}

async function runCommand({ argv, env, cwd, input }: CommandRequest): Promise<CommandAnswer> {
  // lib/util/sqlite.ts sets its variable only once, when it is loaded.
  for (const name of Object.keys(process.env)) if (name !== 'SQLITE_USE_URI') delete process.env[name]
  for (const [name, value] of Object.entries(env)) if (value !== undefined) process.env[name] = value
  process.argv = argv
  process.exitCode = 0
  process.umask(umask)
  process.chdir(cwd)
  const stdin = Readable.from(input.length > 0 ? [input] : [], { objectMode: false })
  Object.defineProperty(process, 'stdin', { configurable: true, value: stdin })
  const [stdout, stderr] = [capture('stdout'), capture('stderr')]
  // A command calls it as its last step.
  process.exit = ((code: number) => void (process.exitCode = code)) as typeof process.exit
  // With a new query, Node evaluates this module again, but not the modules that it imports.
  await import(`${program('command-line')}?${++runs}`)
  for (const listener of process.listeners('exit').filter((one) => !listenersAtStart.includes(one))) {
    process.off('exit', listener)
    listener(Number(process.exitCode))
  }
  const result = { code: Number(process.exitCode), stdout: stdout(), stderr: stderr() }
  // The folder may be in a mount that the test unmounts next.
  process.chdir('/')
  if (openFiles() > openAtStart) await sleep(CLOSING_MS)
  return { ...result, isReusable: openFiles() <= openAtStart }
}

process.on('message', (request: CommandRequest) => void runCommand(request).then((answer) => process.send!(answer)))
process.on('disconnect', () => exit(0))

/**
 * Runs programs from a small process of its own (spawner-child.ts). A process that has drives open takes tens of
 * milliseconds to fork, and then faults on each page that it writes, which costs far more than a short program does.
 */
import { fork, type ChildProcess } from 'node:child_process'
import type { Ran } from './run.js'

export interface SpawnRequest {
  id: number
  program: string
  args: readonly string[]
  env: NodeJS.ProcessEnv
}

export type SpawnAnswer = { id: number; ran: Ran } | { id: number; error: string }

const waiting = new Map<number, (answer: SpawnAnswer) => void>()
let child: ChildProcess | undefined
let lastId = 0

/** Runs a program to its end in the root folder, and returns its output whatever the exit code is. */
export async function runCheaply(program: string, args: readonly string[]): Promise<Ran> {
  const spawner = (child ??= start())
  const id = ++lastId
  const answered = new Promise<SpawnAnswer>((resolve) => waiting.set(id, resolve))
  spawner.channel?.ref()
  spawner.send({ id, program, args, env: { ...process.env } } satisfies SpawnRequest)
  const answer = await answered
  waiting.delete(id)
  if (waiting.size === 0) spawner.channel?.unref()
  if ('error' in answer) throw new Error(`cannot run ${program}: ${answer.error}`)
  return answer.ran
}

/** The child ends with this process. */
function start(): ChildProcess {
  const started = fork(new URL('./spawner-child.js', import.meta.url), {
    cwd: '/',
    execArgv: [],
    stdio: ['ignore', 'ignore', 'ignore', 'ipc'],
  })
  started.unref()
  started.on('message', (answer: SpawnAnswer) => waiting.get(answer.id)?.(answer))
  started.once('disconnect', () => {
    child = undefined
    for (const [id, resolve] of waiting) resolve({ id, error: 'the process that starts programs has ended' })
  })
  return started
}

/** Runs the command line on a pseudo-terminal, and answers its prompts. */
import { spawn } from 'node:child_process'
import { shellWord } from '../../lib/util/shell-word.js'
import type { TestDevice } from './devices.js'
import { need } from './programs.js'
import { until } from './until.js'

/** Types each answer once its prompt has appeared. `screen` is everything that the terminal has shown. */
export async function onTerminal(
  device: Pick<TestDevice, 'program' | 'store' | 'scratch'> & { env?: NodeJS.ProcessEnv },
  args: string[],
  dialog: [prompt: string, answer: string][],
  user: { uid?: number; gid?: number } = {},
): Promise<{ code: number | null; screen: string }> {
  need('script')
  const command = [process.execPath, device.program, '--store', device.store, ...args]
    .map((word) => shellWord(Buffer.from(word)))
    .join(' ')
  const { PATH, TEST_RUN } = process.env
  const env = { PATH, TEST_RUN, HOME: device.scratch, DFS_DISCOVERY: 'none', NODE_HOST: '127.0.0.1', ...device.env }
  const child = spawn('script', ['-qec', command, '/dev/null'], { env, cwd: device.scratch, ...user })
  const ended = new Promise<number | null>((resolve) => child.once('close', resolve))
  let screen = ''
  child.stdout.setEncoding('utf8').on('data', (part: string) => (screen += part))
  let seen = 0
  for (const [prompt, answer] of dialog) {
    await until(`the prompt ${prompt}`, () => screen.includes(prompt, seen) || child.exitCode !== null)
    if (child.exitCode !== null) break
    seen = screen.indexOf(prompt, seen) + prompt.length
    child.stdin.write(`${answer}\r`)
  }
  return { code: await ended, screen }
}

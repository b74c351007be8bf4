/** Programs that watch folders on a mount. They run as children, because the test's process may serve the mount. */
import { spawn } from 'node:child_process'
import type { Assert } from 'brittle'
import { ended } from './memmount.js'
import { until } from './until.js'

const CHANGES = 'create,modify,close_write,attrib,moved_from,moved_to,move_self,delete,delete_self'

/** A program that prints one line for each event. */
export class Watching {
  #output = ''
  #errors = ''

  constructor(t: Assert, [program, ...args]: readonly string[]) {
    const child = spawn(program, args, { cwd: '/', stdio: ['ignore', 'pipe', 'pipe'] })
    child.stdout.on('data', (part: Buffer) => (this.#output += part.toString()))
    child.stderr.on('data', (part: Buffer) => (this.#errors += part.toString()))
    t.teardown(() => ended(child, 'SIGKILL'), { force: true, order: -3 })
  }

  /** Prints lines such as `CREATE,ISDIR /path`. `prefix` is a command that runs it, for example as another user. */
  static async inotify(t: Assert, paths: readonly string[], prefix: readonly string[] = []): Promise<Watching> {
    const watching = new Watching(t, [...prefix, 'inotifywait', '-m', '-e', CHANGES, '--format', '%e %w%f', ...paths])
    await until('inotifywait has started', () => watching.#errors.includes('Watches established'))
    return watching
  }

  has(text: string): boolean {
    return this.#output.includes(text)
  }

  /** Waits for a line that contains `text`. Returns the lines before it, and forgets them. */
  async before(text: string): Promise<string[]> {
    const lines = (): string[] => this.#output.split('\n')
    const find = (): number =>
      lines()
        .slice(0, -1)
        .findIndex((line) => line.includes(text))
    await until(`the event ${text}`, () => find() >= 0, { limitMs: 60_000 })
    const [all, index] = [lines(), find()]
    this.#output = all.slice(index + 1).join('\n')
    return all.slice(0, index)
  }
}

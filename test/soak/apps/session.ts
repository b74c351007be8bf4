/** A program that stays open over several steps and takes commands on its standard input. */
import { spawn, type ChildProcessWithoutNullStreams } from 'node:child_process'

const END = 'end-of-answer'

export class Session {
  readonly #child: ChildProcessWithoutNullStreams
  readonly #echo: string
  readonly #ended: Promise<void>
  #output = ''
  #onAnswer: () => void = () => {}

  /**
   * `script` starts the program, which must exit at its first error. `echo` is the program's command that prints a
   * word. The script changes into the mount itself: spawning with `cwd` would block while the daemon sleeps.
   */
  constructor(script: string, args: string[], echo: string) {
    this.#echo = echo
    this.#child = spawn('sh', ['-c', `exec 2>&1; ${script}`, 'sh', ...args])
    this.#child.stdin.on('error', () => undefined)
    this.#child.stdout.setEncoding('utf8').on('data', (part: string) => {
      this.#output += part
      if (this.#output.endsWith(`${END}\n`)) this.#onAnswer()
    })
    this.#ended = new Promise((resolve) => this.#child.once('close', () => resolve()))
  }

  /** Returns what the commands printed. Throws with that output if the program ends instead. */
  async send(commands: string): Promise<string> {
    const answered = new Promise<boolean>((resolve) => {
      this.#onAnswer = () => resolve(true)
    })
    this.#child.stdin.write(`${commands}\n${this.#echo} ${END}\n`)
    const isAnswered = await Promise.race([answered, this.#ended.then(() => false)])
    const output = this.#output.replace(`${END}\n`, '').trim()
    this.#output = ''
    if (!isAnswered) throw new Error(output || 'the program ended')
    return output
  }

  close(): Promise<void> {
    this.#child.stdin.end()
    return this.#ended
  }
}

/** Asks the user a yes-or-no question on the terminal. */
import { createInterface } from 'node:readline/promises'
import { fail } from '../lib/errors.js'

/** Whether a person can answer. Scripts are never asked. */
export function canAsk(): boolean {
  return process.stdin.isTTY && process.stderr.isTTY
}

/** The default answer is no. Throws EINTR after Ctrl-C or Ctrl-D. */
export async function askYesOrNo(question: string): Promise<boolean> {
  const input = createInterface({ input: process.stdin, output: process.stderr })
  const closed = new AbortController()
  input.once('close', () => closed.abort())
  try {
    return /^y(es)?$/i.test((await input.question(`${question} [y/N] `, { signal: closed.signal })).trim())
  } catch {
    throw fail('EINTR', 'interrupted')
  } finally {
    input.close()
  }
}

/** Asks before a command drops backup sets, snapshots or history. */
import { fail } from '../lib/errors.js'
import { askYesOrNo, canAsk } from './ask.js'

export interface ConfirmOptions {
  yes?: boolean
  json?: boolean
}

/** A program that reads --json may have inherited the terminal, and cannot answer. */
export function shouldAsk({ yes, json }: ConfirmOptions): boolean {
  return canAsk() && !yes && !json
}

/** Throws EINTR unless the user agrees. If `loss` is undefined, nothing is lost and nobody is asked. */
export async function confirmLoss(loss: string | undefined, question: string): Promise<void> {
  if (loss === undefined) return
  process.stderr.write(`${loss}\n`)
  if (!(await askYesOrNo(question))) throw fail('EINTR', 'canceled; nothing was changed')
}

/** What scrub and repair could not bring back, as people read it. */
import type { Danger } from '../lib/api.js'
import { Client } from '../lib/client/client.js'
import type { Context } from './context.js'
import { EXIT } from './exit-codes.js'
import { formatBytes, visible, writeLine } from './output.js'

const UNASKED = ['no other device was asked, because the daemon is not running', 'run dfs mount or dfs serve, which fetches the data, then check with dfs repair']
const UNAVAILABLE = [
  'no connected device has a copy',
  'connect a device that has the data, then wait for the automatic repair or run dfs repair. If none has it, dfs log FILE lists the previous versions that you can restore',
]

/** Lists paths and chunks, and warns; nothing if nothing is left. Gives the exit code. */
export async function tellDanger(context: Context, left: Danger): Promise<number> {
  if (isWhole(left)) return EXIT.ok
  const drive = await context.drive()
  const isUnasked = !(drive instanceof Client) && (await drive.devices()).some(({ isThisDevice }) => !isThisDevice)
  const label = isUnasked ? 'not fetched yet' : 'at risk'
  for (const path of left.paths) await writeLine(`${label}: ${visible(path)}`)
  for (const id of left.unnamed) await writeLine(`${label}: chunk ${id}`)
  const kinds = [left.damaged > 0 && `${chunks(left.damaged)} damaged`, left.missing > 0 && `${chunks(left.missing)} missing`].filter(Boolean).join(' and ')
  const [cause, advice] = isUnasked ? UNASKED : UNAVAILABLE
  context.warn(`${kinds} (${formatBytes(left.bytes)}), and ${cause}${left.isAll ? '' : ' (the list above is incomplete)'}; ${advice}`)
  return EXIT.damaged
}

export function isWhole(left: Danger): boolean {
  return left.damaged + left.missing === 0
}

export function chunks(n: number): string {
  return `${n} ${n === 1 ? 'chunk' : 'chunks'}`
}

/**
 * The rules that all devices of a drive with a chain follow: the settings in the drive's order, the work that a block
 * requires, and the cost of a change.
 *
 * The setting names come from the configuration of the consensus file system. The drive's order is `chain`, or
 * `chain?NAME=VALUE&...` with the settings that differ from the defaults. It is fixed for the life of the drive.
 */
import blake from '@napi-rs/blake-hash'
import { fail } from '../../errors.js'
import type { Op } from '../../log/ops.js'
import { MAX_WORK } from './block.js'
import { isMisread, NOT_UTF8 } from '../../util/text.js'

export const CHAIN = 'chain'

/** [minimum, default, maximum, description] */
const NUMBERS = {
  MinedCoinsPerOpBlock: [0, 10_000, 1e9, 'coins earned for a block with changes'],
  MinedCoinsPerNoOpBlock: [0, 1000, 1e9, 'coins earned for an empty block'],
  NumCoinsPerFileCreate: [0, 1, 1e9, 'coins charged for a new file; changing a file costs 1'],
  GenOpBlockTimeout: [100, 10_000, 3_600_000, 'target time in milliseconds between blocks while there are changes'],
  PowPerOpBlock: [0, 3, 9, 'minimum number of leading hexadecimal zeros in the hash of a block'],
  PowPerNoOpBlock: [
    0,
    4,
    9,
    'minimum number of leading hexadecimal zeros in the hash of an empty block on an idle drive',
  ],
  ConfirmsPerFileCreate: [0, 2, 100, 'confirming blocks required before CreateFile returns'],
  ConfirmsPerFileAppend: [0, 3, 100, 'confirming blocks required before AppendRec returns'],
} as const satisfies Record<string, readonly [number, number, number, string]>

export type ChainNumbers = { [K in keyof typeof NUMBERS]: number }
export interface ChainSettings extends ChainNumbers {
  GenesisBlockHash: string
}

/** The per-miner settings of such a configuration file, and their equivalents in dfs. */
export const MINER_SETTINGS: Readonly<Record<string, string>> = {
  MinerID: 'the device name (NODE_ID)',
  PeerMinersAddrs: 'dfs mount --peer',
  IncomingMinersAddr: 'dfs mount --port',
  OutgoingMinersIP: 'no setting (dfs uses all network interfaces)',
  IncomingClientsAddr: 'dfs http on ADDRESS',
}

/**
 * After a change, this many blocks follow at full speed, or more if records need more confirmations. After that, the
 * interval between empty blocks is IDLE_TIMES as long.
 */
const BUSY_BLOCKS = 6
const IDLE_TIMES = 60
/** These limit how much the required work changes from one block to the next. */
const EASING = 8
const MAX_EASE = 4

export function isChain(order: string): boolean {
  return order === CHAIN || order.startsWith(`${CHAIN}?`)
}

/** Throws USAGE if the order has an invalid setting. */
export function parseChain(order: string): ChainSettings {
  const settings: Record<string, number | string> = { GenesisBlockHash: '' }
  for (const [name, [, value]] of Object.entries(NUMBERS)) settings[name] = value
  for (const [name, value] of new URLSearchParams(order.slice(CHAIN.length + 1))) settings[name] = checked(name, value)
  return settings as unknown as ChainSettings
}

function checked(name: string, value: unknown): number | string {
  if (name === 'GenesisBlockHash') {
    if (typeof value === 'string' && /^[0-9a-f]{0,64}$/i.test(value)) return value.toLowerCase()
    throw fail('USAGE', 'GenesisBlockHash must be a hexadecimal hash of at most 64 characters')
  }
  const rule = Object.hasOwn(NUMBERS, name) ? NUMBERS[name as keyof typeof NUMBERS] : undefined
  if (!rule) {
    throw fail(
      'USAGE',
      `unknown chain setting "${name.slice(0, 64)}"; valid settings are: ${[
        ...Object.keys(NUMBERS),
        'GenesisBlockHash',
      ].join(', ')}`,
    )
  }
  const [least, , greatest, about] = rule
  const number = typeof value === 'string' && /^\d{1,10}$/.test(value) ? Number(value) : value
  if (typeof number !== 'number' || !Number.isInteger(number) || number < least || number > greatest) {
    throw fail('USAGE', `${name} must be a number from ${least} to ${greatest} (${about})`)
  }
  return number
}

/**
 * Converts a JSON configuration file to a drive's order. `ignored` lists its per-miner settings. Throws USAGE if the
 * file is invalid.
 */
export function chainOrder(json: string): { order: string; ignored: string[] } {
  let file: unknown
  try {
    file = JSON.parse(json)
  } catch (e) {
    if (isMisread(json)) throw fail('USAGE', `the file of chain settings ${NOT_UTF8}`)
    throw fail('USAGE', `the chain settings are not valid JSON: ${(e as Error).message}`)
  }
  if (typeof file !== 'object' || file === null || Array.isArray(file)) {
    throw fail('USAGE', 'the chain settings must be a JSON object of names and values')
  }
  // Go's encoder may have nested the shared settings in an object of their own.
  const { Settings: shared, CommonMinerSettings: common, ...own } = file as Record<string, unknown>
  const all = { ...own, ...(shared as object | undefined), ...(common as object | undefined) }
  const ignored = Object.keys(all).filter((name) => Object.hasOwn(MINER_SETTINGS, name))
  const wanted = new URLSearchParams()
  for (const name of Object.keys(all).sort()) {
    if (ignored.includes(name)) continue
    const value = checked(name, all[name])
    if (value !== (name === 'GenesisBlockHash' ? '' : NUMBERS[name as keyof typeof NUMBERS][1])) {
      wanted.set(name, String(value))
    }
  }
  const text = wanted.toString()
  return { order: text === '' ? CHAIN : `${CHAIN}?${text}`, ignored }
}

/** The hash that the first block names as its predecessor. */
export function genesisOf(drive: Buffer, order: string): Buffer {
  return blake.blake3(Buffer.concat([Buffer.from('dfs chain 1\0'), drive, Buffer.from(order)]))
}

/** The state that determines the work required for the next block. */
export interface Pace {
  /** The work required while there are changes. */
  base: number
  /** Blocks since the last one for which `presses` was true (see `workAfter`). */
  sincePress: number
  height: number
  timeMs: number
}

export function firstPace(s: ChainSettings): Pace {
  return { base: 16 ** s.PowPerOpBlock, sincePress: 0, height: 0, timeMs: 0 }
}

function isBusy(p: Pace, s: ChainSettings): boolean {
  return p.sincePress < Math.max(BUSY_BLOCKS, s.ConfirmsPerFileCreate, s.ConfirmsPerFileAppend)
}

/**
 * The work required for the block that follows one with this pace. `presses`: the block has changes, or leaves out
 * changes that its miner has seen.
 */
export function workAfter(p: Pace, presses: boolean, s: ChainSettings): number {
  if (presses || isBusy(p, s)) return p.base
  return Math.min(MAX_WORK, Math.max(16 ** s.PowPerNoOpBlock, p.base * IDLE_TIMES))
}

/**
 * Returns the pace after a block. All devices mine continuously during both busy and idle periods, so the time that a
 * block took measures their hash rate. A block whose change ends an idle period is no such measure.
 */
export function paceWith(p: Pace, presses: boolean, timeMs: number, s: ChainSettings): Pace {
  const busy = isBusy(p, s)
  let { base } = p
  if (p.height > 0 && (busy || !presses)) {
    const aimMs = s.GenOpBlockTimeout * (busy ? 1 : IDLE_TIMES)
    const factor = Math.max(1 / MAX_EASE, 1 + (aimMs - (timeMs - p.timeMs)) / aimMs / EASING)
    base = Math.min(MAX_WORK / IDLE_TIMES, Math.max(16 ** s.PowPerOpBlock, Math.floor(base * factor)))
  }
  return { base, sincePress: presses ? 0 : p.sincePress + 1, height: p.height + 1, timeMs }
}

/** The coins that an op costs the device that made it. */
export function costOf(op: Op, s: ChainSettings): number {
  if (op.type === 'create' || (op.type === 'record' && op.action === 'create')) return s.NumCoinsPerFileCreate
  return op.type === 'content' || op.type === 'record' ? 1 : 0
}

/** Whether the op is a change that needs to be confirmed by a block. */
export function isChange(op: Op): boolean {
  return op.type !== 'block' && op.type !== 'author'
}

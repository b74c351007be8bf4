/**
 * Devices mine on both sides of a network partition and then reconnect, all derived from a seed. Entries in the losing
 * side's blocks are reordered, and all devices must end with the same chain, tree and coins.
 */
import { S_IFMT, S_IFREG } from '../../lib/tree/inode.js'
import { line } from './appending.js'
import { ChainDevice } from './chain.js'
import { Programs } from './device.js'
import { checkWrites, compareAll, exchangeAll } from './merging.js'

/** Higher than the number of any other write. */
const FIRST_LINE = 1_000_000

export interface Reorganised {
  depth: number
  redone: number
}

/**
 * Runs one seed, and throws if a check fails. `depth` is the final number of blocks on the losing side. With `appends`,
 * programs also append lines to files, and the outcome of each write is not checked.
 */
export function reorganise(seed: number, depth: number, appends = false): Reorganised {
  const p = new Programs(seed, true, seed % 3 === 0)
  const devices = Array.from({ length: 2 + p.below(3) }, (_, i) => new ChainDevice(i + 1, 1000 + p.below(500)))
  for (const d of devices) d.engine.appliesInPlace = d.inc % 2 === 1
  const [left, right] = [devices.slice(0, devices.length >> 1), devices.slice(devices.length >> 1)]
  let lines = FIRST_LINE
  const step = (d: ChainDevice) => {
    const files = appends && p.below(2) === 0 ? filesOf(d) : []
    if (files.length === 0) p.step(d)
    else if (d.submit(line(d, p.pick(files), lines++, 1 + p.below(60))) !== '') throw new Error('an append was refused')
  }
  const act = (side: ChainDevice[], steps: number) => {
    for (let i = 0; i < steps; i++) {
      const d = p.pick(side)
      step(d)
      if (p.below(3) === 0) d.commit()
      if (p.below(3) === 0) d.pull(p.pick(side))
    }
  }
  /** Mines one block at a time, so that no fork arises within a side. */
  const mine = (side: ChainDevice[], blocks: number) => {
    for (let i = 0; i < blocks; i++) {
      act(side, p.below(4))
      const d = p.pick(side)
      for (const o of side) if (o !== d) d.pull(o)
      d.clockMs += p.below(300)
      d.mine()
    }
    for (const d of side) for (const o of side) if (o !== d) d.pull(o)
  }
  try {
    mine(devices, p.below(4))
    exchangeAll(devices)
    mine(left, depth)
    mine(right, depth + 1 + p.below(3))
    if (seed % 4 === 0) for (const d of devices) d.engine.reload()
    exchangeAll(devices)
    check(devices, appends)
    // The chain must keep working after the reorganisation.
    mine(devices, 2)
    exchangeAll(devices)
    check(devices, appends)
    return {
      depth: Math.max(...devices.map((d) => d.engine.chain.deepest)),
      redone: devices.reduce((n, d) => n + d.engine.redone, 0),
    }
  } catch (e) {
    throw new Error(`seed ${seed}, depth ${depth}: ${e instanceof Error ? e.stack : String(e)}`, { cause: e })
  } finally {
    for (const d of devices) d.close()
  }
}

function filesOf(d: ChainDevice): number[] {
  d.t.rows.flush()
  return d.t.db.sql
    .prepare('SELECT ino FROM inode WHERE nlink > 0 AND mode & ? = ? ORDER BY ino')
    .pluck()
    .all(S_IFMT, S_IFREG) as number[]
}

function check(devices: ChainDevice[], appends: boolean): void {
  for (const d of devices) {
    // Catch up the clock: a device defers blocks whose time is still in its future.
    d.clockMs = Math.max(...devices.map((o) => o.clockMs))
    d.commit()
    d.engine.receive([])
    const { refused } = d.engine.chain
    if (Object.keys(refused).length > 0) throw new Error(`device ${d.inc} refused ${JSON.stringify(refused)}`)
  }
  const [first, ...others] = devices.map((d) => d.ledger())
  for (const o of others) if (o !== first) throw new Error(`chains differ\n${first}\n${o}`)
  compareAll(devices)
  if (!appends) checkWrites(devices[0])
}

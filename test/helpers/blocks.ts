/** Blocks that no honest device would make. */
import {
  decodeBlockHeader,
  encodeBlockHeader,
  encodeHeads,
  findNonce,
  headsHashOf,
  sealOf,
  signBlock,
  type BlockHeader,
} from '../../lib/order/chain/block.js'
import { isChange, workAfter } from '../../lib/order/chain/rules.js'
import type { Template } from '../../lib/order/chain/template.js'
import type { ChainDevice } from './chain.js'

/** The block template that the device would mine now. */
export function templateOf(d: ChainDevice): Template {
  d.commit()
  d.engine.receive([])
  return d.engine.template(d.keys.publicKey)
}

/** A copy of the header with some fields changed. */
export function changed(header: Buffer, change: Partial<BlockHeader>): Buffer {
  return encodeBlockHeader({ ...decodeBlockHeader(header), ...change })
}

/** A block that places exactly these entries and is otherwise valid. */
export function placing(d: ChainDevice, entries: [inc: number, seq: number][]): Buffer {
  const { header } = templateOf(d)
  const { tip, settings } = d.engine.chain
  const heads = entries.map(([inc, seq]) => ({ incarnation: Buffer.alloc(16, inc), seq, hash: d.hashAt(inc, seq)! }))
  const work = workAfter(tip.pace, true, settings)
  const ops = entries.flatMap(([inc, seq]) =>
    d.logs
      .get(inc)!
      .slice(tip.covered.get(inc) ?? 0, seq)
      .flatMap((e) => e.ops),
  )
  const made = changed(header, {
    headsHash: headsHashOf(encodeHeads(heads)),
    changes: ops.filter(isChange).length,
    work,
  })
  return signBlock(made, findNonce(sealOf(made), work, 0, 1e9)!, heads, d.keys.secretKey)
}

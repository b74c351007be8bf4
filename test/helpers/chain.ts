/** Devices of a drive with a chain, without disk or network. They mine only on request. */
import blake from '@napi-rs/blake-hash'
import sodium from 'sodium-native'
import { findNonce, sealOf, signBlock } from '../../lib/order/chain/block.js'
import { ChainEngine } from '../../lib/order/chain/engine.js'
import { TestDevice } from './device.js'

export const DRIVE = Buffer.alloc(32, 5)
/** A low difficulty, and a block interval that matches the pace of changes in the tests. */
export const ORDER = 'chain?GenOpBlockTimeout=200&PowPerOpBlock=1&PowPerNoOpBlock=1'

function keyPair(inc: number): { publicKey: Buffer; secretKey: Buffer } {
  const publicKey = Buffer.alloc(32)
  const secretKey = Buffer.alloc(64)
  sodium.crypto_sign_seed_keypair(publicKey, secretKey, Buffer.alloc(32, inc))
  return { publicKey, secretKey }
}

const KEYS = Array.from({ length: 10 }, (_, inc) => keyPair(inc))

/** The hash of an entry, or undefined if the device does not have the entry. */
function hashAt(device: TestDevice, inc: number, seq: number): Buffer | undefined {
  return device.logs.get(inc)?.[seq - 1] && blake.blake3(`${inc} ${seq}`)
}

export class ChainDevice extends TestDevice {
  declare readonly engine: ChainEngine

  constructor(inc: number, clockMs = 1000, order = ORDER) {
    super(
      inc,
      clockMs,
      true,
      (host, device) =>
        new ChainEngine(
          {
            ...host,
            chain: {
              driveId: DRIVE,
              find: (id) => id[0],
              deviceOf: (i) => KEYS[i].publicKey,
              hashAt: (i, seq) => hashAt(device, i, seq),
              sealer: {
                xattrKey: (context, name) => blake.blake3(Buffer.concat([context, name])).subarray(0, 16),
                sealValue: (_purpose, _context, plain) => plain,
                openValue: (_purpose, _context, sealed) => sealed,
              },
            },
          },
          order,
        ),
    )
  }

  hashAt(inc: number, seq: number): Buffer | undefined {
    return hashAt(this, inc, seq)
  }

  get keys(): { publicKey: Buffer; secretKey: Buffer } {
    return KEYS[this.inc]
  }

  /** Mines the next block without publishing it. */
  find(change: (header: Buffer) => Buffer = (header) => header): Buffer {
    this.commit()
    this.engine.receive([])
    const { header, heads, work } = this.engine.template(this.keys.publicKey)
    const changed = change(header)
    return signBlock(changed, findNonce(sealOf(changed), work, 0, 1e9)!, heads, this.keys.secretKey)
  }

  /** Appends a block to the log, as its miner does. */
  say(bytes: Buffer): void {
    this.submit({ type: 'block', bytes })
    this.commit()
    this.engine.receive([])
  }

  mine(): void {
    this.say(this.find())
  }

  /** The state that all devices must agree on: the tip of the chain and the coin balances. */
  ledger(): string {
    const { tip } = this.engine.chain
    const coins = [...tip.coins].sort().map(([device, n]) => `${device.slice(0, 4)} ${n}`)
    return `${tip.height} ${tip.hash.toString('hex')} ${coins.join(', ')}`
  }
}

/** A proof claims only what its signatures cover. */
import blake from '@napi-rs/blake-hash'
import test from 'brittle'
import { verifyProof, writeProof, type Proof } from '../../lib/chain/proof.js'
import { certify } from '../../lib/keys/certificate.js'
import { DriveKeys } from '../../lib/keys/derive.js'
import { createDevice, type Device } from '../../lib/keys/device.js'
import { encodeZ32 } from '../../lib/keys/zbase32.js'
import { encodeBlockHeader, encodeHeads, headsHashOf, openBlock, signBlock } from '../../lib/order/chain/block.js'
import { rootOf, stampOf, wayFrom } from '../../lib/order/chain/stamps.js'

const TODAY_MS = Date.UTC(2026, 0, 31)
const MONTH_AGO_MS = Date.UTC(2026, 0, 1)
const CONTENT = { size: 8, hash: blake.blake3('contract') }

const keys = DriveKeys.create()
const [ada, bob, eve] = [createDevice(), createDevice(), createDevice()]

/** Builds a proof that Ada wrote the content. `mined` lists the block with her stamp and the blocks that follow. */
function proofOf(mined: [miner: Device, timeMs: number][], maker: Device | undefined): string {
  const salt = Buffer.alloc(32, 1)
  const stamps = [stampOf({ salt, device: ada.publicKey, ...CONTENT }), Buffer.alloc(32, 2)]
  let previous: Buffer = Buffer.alloc(32)
  const blocks = mined.map(([miner, timeMs], i) => {
    const header = encodeBlockHeader({
      drive: keys.driveId,
      previous,
      height: i + 1,
      timeMs,
      miner: miner.publicKey,
      work: 1,
      changes: 1,
      headsHash: headsHashOf(encodeHeads([])),
      stamps: rootOf(i === 0 ? stamps : []),
    })
    const block = openBlock(signBlock(header, 0, [], miner.secretKey))
    previous = block.hash
    return block.signed
  })
  const certificates = Object.entries({ ada, bob, eve }).map(([name, device]) =>
    certify(keys, { device: device.publicKey, role: 'full', name }),
  )
  return writeProof({
    drive: keys.driveId,
    name: '/contract',
    size: CONTENT.size,
    writer: ada.publicKey,
    salt,
    way: wayFrom(stamps, 0),
    blocks,
    certificates,
    writers: 3,
    maker,
  })
}

test('a late clock does not backdate what another device signs', (t) => {
  const mined: [Device, number][] = [
    [ada, MONTH_AGO_MS],
    [ada, MONTH_AGO_MS + 1],
    [bob, TODAY_MS],
    [ada, TODAY_MS + 1],
  ]
  const found = verifyProof(proofOf(mined, bob), CONTENT)
  t.is(found.timeMs, TODAY_MS)
  t.alike(
    found.signers.map(({ name, timeMs }) => [name, timeMs]),
    [
      ['ada', MONTH_AGO_MS],
      ['bob', TODAY_MS],
    ],
  )
  t.is(found.maker?.name, 'bob')
  t.ok(found.isMajority)
})

test('no field can be changed', async (t) => {
  const proof = JSON.parse(
    proofOf(
      [
        [ada, TODAY_MS],
        [bob, TODAY_MS + 1],
      ],
      bob,
    ),
  ) as Required<Proof>
  const other = JSON.parse(proofOf([[eve, MONTH_AGO_MS]], eve)) as Required<Proof>
  const changes: { [Field in keyof Proof]-?: unknown[] } = {
    format: ['other'],
    version: [2],
    drive: [encodeZ32(eve.publicKey)],
    name: ['/other', undefined],
    size: [9],
    writer: [encodeZ32(eve.publicKey)],
    writers: [1],
    salt: [Buffer.alloc(32).toString('base64')],
    way: [[], [{ ...proof.way[0], isLeft: true }]],
    certificates: [proof.certificates.slice(1)],
    blocks: [other.blocks, proof.blocks.slice(1), [...proof.blocks, ...other.blocks]],
    maker: [null, other.maker, { ...proof.maker, device: other.maker.device }, { ...proof.maker, signature: '' }],
  }
  for (const [field, values] of Object.entries(changes)) {
    for (const value of values)
      await t.exception(() => verifyProof(JSON.stringify({ ...proof, [field]: value }), CONTENT), /the proof/, field)
  }
})

test("without its maker's signature a proof shows no majority", (t) => {
  const proof = JSON.parse(proofOf([[ada, TODAY_MS]], undefined)) as Proof
  const { maker, isMajority, timeMs } = verifyProof(JSON.stringify({ ...proof, writers: 1 }), CONTENT)
  t.alike({ maker, isMajority, timeMs }, { maker: null, isMajority: false, timeMs: TODAY_MS })
})

test('a block with a time that is no date is refused', async (t) => {
  await t.exception(() => verifyProof(proofOf([[ada, 2 ** 53 - 1]], ada), CONTENT), /invalid time/)
})

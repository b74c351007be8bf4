/** A key file survives one flipped bit, and no other damage gives a wrong key or device. */
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test from 'brittle'
import { checkJson } from '../../lib/keys/checked-json.js'
import { DriveKeys } from '../../lib/keys/derive.js'
import { deviceFromSeed } from '../../lib/keys/device.js'
import { createKeyFile, openKeyFile } from '../../lib/keys/keyfile.js'
import { codeOf, scratchDir } from '../helpers/scratch.js'

const [keys, device] = [DriveKeys.create(), deviceFromSeed(Buffer.alloc(32, 1), Buffer.alloc(16, 2))]

async function keyFile(t: Parameters<typeof scratchDir>[0]): Promise<{ path: string; bytes: Buffer }> {
  const path = join(scratchDir(t), 'keys')
  await createKeyFile(path, { keys, device })
  return { path, bytes: readFileSync(path) }
}

function flipped(bytes: Buffer, ...bits: number[]): Buffer {
  const copy = Buffer.from(bytes)
  for (const bit of bits) copy[bit >> 3] ^= 1 << (bit & 7)
  return copy
}

test('a flipped bit in any byte is corrected', async (t) => {
  const { bytes } = await keyFile(t)
  const expected = JSON.stringify({ ...checkJson(bytes), state: 'corrected' })
  const wrong = [...bytes.keys()].filter(
    (at) => JSON.stringify(checkJson(flipped(bytes, at * 8 + (at % 8)))) !== expected,
  )
  t.alike(wrong, [])
})

test('opening repairs the file, and refuses worse damage', async (t) => {
  const { path, bytes } = await keyFile(t)
  // Each of these bits turns a digit of the seed into another digit.
  const seedBit = (bytes.indexOf('"deviceSeed": "') + 15) * 8
  writeFileSync(path, flipped(bytes, seedBit))
  t.alike((await openKeyFile(path)).device.publicKey, device.publicKey)
  t.alike(readFileSync(path), bytes)
  writeFileSync(path, flipped(bytes, seedBit, seedBit + 8))
  t.is(await codeOf(() => openKeyFile(path)), 'STORE_DAMAGED')
})

test('a file of an earlier version gets a checksum when it is opened', async (t) => {
  const { path, bytes } = await keyFile(t)
  writeFileSync(path, JSON.stringify({ ...JSON.parse(bytes.toString()), version: 1, checksum: undefined }))
  await openKeyFile(path)
  t.alike(readFileSync(path), bytes)
})

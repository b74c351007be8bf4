/** The file of the intent ring, its ciphers and its records. */
import test from 'brittle'
import { join } from 'node:path'
import { isDfsError } from '../../lib/errors.js'
import { decodeIntent, encodeChange, encodeOps } from '../../lib/log/intents/records.js'
import { DiskRingFile } from '../../lib/log/intents/ring-file.js'
import { RingScan } from '../../lib/log/intents/ring-scan.js'
import { Ring, RING_START, type Place } from '../../lib/log/intents/ring.js'
import { encodeOp, type ContentOp, type PlacedChunk } from '../../lib/log/ops.js'
import { intentSealer, ringAddon, type RingAddon } from '../../lib/seal/intents.js'
import { Writer } from '../../lib/util/codec.js'
import { mutated } from '../helpers/fuzzing.js'
import { setKnobs } from '../helpers/knobs.js'
import fc from '../helpers/properties.js'
import { scratchDir } from '../helpers/scratch.js'
import { seeded } from '../sim/network.js'

const KEY = Buffer.alloc(32, 1)
const FIRST: Place = { number: 1, at: RING_START }
const TIME = { sec: 5, nsec: 6 }
const native = ringAddon()!
const like = (changed: Partial<RingAddon>): RingAddon => ({ ...native, ...changed })

const WAYS: Record<string, RingAddon | null> = {
  'a mapping': native,
  'ChaCha20 of the addon': like({ hasAes: false }),
  'pwrite, as on a copy-on-write file system': like({ mapFile: () => undefined }),
  'no addon': null,
}

for (const [way, addon] of Object.entries(WAYS)) {
  test(`a ring returns the records that are needed, however it wraps (${way})`, (t) => {
    setKnobs(t, { 'ring.MIN_BYTES': 8192, 'ring.MAX_BYTES': 65_536, 'ring.ROOMY_BYTES': 32_768 })
    const file = new DiskRingFile(join(scratchDir(t), 'intents'), addon)
    t.teardown(() => file.close())
    const ring = new Ring(file, FIRST, FIRST, () => Infinity)
    ring.sealer = intentSealer(KEY, file.addon)
    const runs = [{ first: 1, cipher: ring.sealer.cipher, key: KEY }]
    const random = seeded(1)
    const needed: { place: Place; plain: Buffer }[] = []
    let [refused, wrong] = [0, 0]
    for (let i = 0; i < 300; i++) {
      const [place, plain] = [ring.next, Buffer.alloc(2 + Math.floor(random() * 9000), `${i} `)]
      const headBytes = 1 + Math.floor(random() * Math.min(40, plain.length - 1))
      if (ring.append(plain.subarray(0, headBytes), plain.subarray(headBytes))) needed.push({ place, plain })
      else refused++
      const found = [...new RingScan(file, runs).from(needed[0]?.place ?? ring.next)]
      if (found.length !== needed.length || found.some(({ plain }, n) => !plain.equals(needed[n].plain))) wrong++
      if (random() > 0.1) continue
      const behind = new RingScan(file, runs, ring.next).behind(needed[0].place)
      if (behind.some(({ plain }, n) => !plain.equals(needed.at(n - behind.length)!.plain))) wrong++
      needed.splice(0, Math.ceil(random() * needed.length))
      ring.release(needed[0]?.place)
    }
    t.is(wrong, 0)
    t.ok(refused > 0 && refused < 200, `it was full ${refused} times`)
  })
}

test('a bad bit before the known end is corrected, and a ring does not grow on a nearly full disk', (t) => {
  const file = new DiskRingFile(join(scratchDir(t), 'intents'))
  t.teardown(() => file.close())
  const ring = new Ring(file, FIRST, FIRST, () => 1 << 20)
  ring.sealer = intentSealer(KEY, file.addon)
  const runs = [{ first: 1, cipher: ring.sealer.cipher, key: KEY }]
  const ends = ['one', 'two', 'three'].map((text) => (ring.append(Buffer.from(text)), ring.next.at))
  for (let at = RING_START; at < ends[2]; at++) {
    const byte = file.read(at, 1)
    file.write(at, Buffer.of(byte[0] ^ 1))
    const found = [...new RingScan(file, runs).from(FIRST)].length
    if (found !== ends.findIndex((end) => at < end)) t.fail(`${found} records with damage at ${at}`)
    if (at % 5 === 0 || at < RING_START + 4) {
      const corrected = [...new RingScan(file, runs, ring.next).from(FIRST)].map(({ plain }) => plain).join()
      if (corrected !== 'one,two,three') t.fail(`${corrected} with damage at ${at}`)
    }
    file.write(at, byte)
  }
  t.absent(ring.append(Buffer.alloc(file.size)))
})

function validRecords(): Buffer[] {
  const chunk = (placed: Partial<PlacedChunk>): PlacedChunk => ({ id: KEY, h: KEY, len: 9, seg: 0, off: 0, ...placed })
  const chunks = [chunk({}), chunk({ seg: 3, off: 70 }), chunk({ data: Buffer.from('sealed') })]
  const times = { mtime: TIME, ctime: TIME }
  const op: ContentOp = { type: 'content', ino: 2, base: 0, cut: 0, size: 9, chunks, pieces: [], ...times, covers: 4 }
  const [ops, record, change] = [new Writer(), new Writer(), new Writer()]
  encodeOp(ops, op, { outgoing: () => 0, incoming: () => 0 })
  const contents = [{ op, cover: { file: 2, before: 8 } }]
  encodeOps(record, 7, { firstOp: 1, opCount: 1, redo: 3, ops: ops.take(), table: [0], contents })
  encodeChange(change, 7, 2, { kind: 'write', time: TIME, from: 300, to: 0, isClosed: true })
  return [record.take(), Buffer.concat([change.take(), Buffer.from('data')])]
}

test('a record is decoded or refused, whatever its bytes', async (t) => {
  const [ops, change] = validRecords().map(decodeIntent)
  t.alike(ops.type === 'ops' && [ops.redo, ops.ops[0].cover], [3, { file: 2, before: 8 }])
  t.alike(change.type === 'change' && [change.change.from, change.change.data], [300, Buffer.from('data')])
  const isHandled = (bytes: Buffer): boolean => {
    try {
      return decodeIntent(bytes).commit >= 0
    } catch (error) {
      return isDfsError(error, 'EIO')
    }
  }
  for (const valid of validRecords()) await fc.assert(fc.property(mutated(valid), isHandled), { numRuns: 1500 })
})

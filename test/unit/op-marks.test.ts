/** The encodings of the marks by which an op selects its merge rules. */
import test from 'brittle'
import type { Basis } from '../../lib/log/basis.js'
import { decodeOp, encodeOp, INO_HIGH, type Op } from '../../lib/log/ops.js'
import { Reader, Writer } from '../../lib/util/codec.js'

test('the encoding of a basis never changes, and a malformed one is refused', async (t) => {
  const codec = { outgoing: (inc: number) => inc, incoming: (index: number) => index }
  const chunk = { id: Buffer.alloc(32, 1), h: Buffer.alloc(32, 2), len: 12 }
  const appended = { from: 3, digest: Buffer.alloc(16, 3), tail: [{ off: 3, len: 4, coff: 5, chunk }] }
  const basis: Basis = {
    file: { root: INO_HIGH + 2, size: 7, appended },
    isRaw: true,
    replaces: { ino: INO_HIGH + 3, since: INO_HIGH + 4 },
    keeps: [{ ino: INO_HIGH + 6, version: INO_HIGH + 7 }],
    isCopy: true,
  }
  const op: Op = {
    type: 'link',
    ino: INO_HIGH + 5,
    parent: 1,
    name: Buffer.from('f'),
    time: { sec: 3, nsec: 4 },
    basis,
  }
  const w = new Writer()
  encodeOp(w, op, codec)
  const bytes = w.take()
  const link = '020105000101660604'
  const hex = `113f01020703${'03'.repeat(16)}010304050c${'01'.repeat(32)}${'02'.repeat(32)}010301040101060107${link}`
  t.is(bytes.toString('hex'), hex)
  t.alike(decodeOp(new Reader(bytes), codec), op)
  const revised = { ...op, basis: { isRevised: true } } as const
  const other = new Writer()
  encodeOp(other, revised, codec)
  t.is(other.take().toString('hex'), `1180${link}`)
  t.alike(decodeOp(new Reader(Buffer.from(`1180${link}`, 'hex')), codec), revised)
  for (const [rules, prefix] of [
    [{}, '1200'],
    [{ revives: INO_HIGH + 9 }, '12010109'],
    [{ isMerge4: true }, '1204'],
    [{ isMerge4: true, isJoined: true }, '1224'],
    [{ isMerge4: true, movesLink: true }, '1244'],
    [{ isMerge4: true, writtenName: { parent: 1, name: op.name } }, '120c00010166'],
    [{ isMerge4: true, aliases: [INO_HIGH + 2, INO_HIGH + 3] }, '12140201020103'],
  ] as const) {
    const ruled = new Writer()
    encodeOp(ruled, { ...revised, rules }, codec)
    t.is(ruled.take().toString('hex'), `${prefix}1180${link}`)
    t.alike(decodeOp(new Reader(Buffer.from(`${prefix}1180${link}`, 'hex')), codec), { ...revised, rules })
  }
  const chmod = {
    type: 'setattr',
    ino: INO_HIGH + 9,
    mode: 0o600,
    ctime: { sec: 1, nsec: 0 },
    formerMode: 0o644,
    formerAcl: 7,
  } as const
  const [seen, plain] = [new Writer(), new Writer()]
  encodeOp(seen, chmod, codec)
  encodeOp(plain, { ...chmod, formerMode: undefined }, codec)
  const encoded = `1202a40307${plain.take().toString('hex')}`
  t.is(seen.take().toString('hex'), encoded)
  t.alike(decodeOp(new Reader(Buffer.from(encoded, 'hex')), codec), chmod)
  const malformed = {
    'unknown rules': `128408${link}`,
    'a field of merge-4 without its mark': `120800010166${link}`,
    'a former mode of another op': `12020000${link}`,
    'rules after the basis': `11001200${link}`,
    'rules of another op': '12000800',
    'appended lines without a file': `1102${link}`,
    'a tail behind the end': hex.replace('01020703', '01020603'),
    'a basis of a basis': `11001100${link}`,
    'a basis of another op': '11000800',
  }
  for (const [what, text] of Object.entries(malformed)) {
    await t.exception(() => decodeOp(new Reader(Buffer.from(text, 'hex')), codec), /log entry/, what)
  }
})

test('the encoding of an append never changes', async (t) => {
  const codec = { outgoing: (inc: number) => inc, incoming: (index: number) => index }
  const op: Op = {
    type: 'content',
    ino: INO_HIGH + 5,
    base: INO_HIGH + 7,
    cut: Infinity,
    size: 12,
    chunks: [{ id: Buffer.alloc(32, 1), h: Buffer.alloc(32, 2), len: 12 }],
    pieces: [{ off: 0, len: 12, chunk: 0, coff: 0 }],
    mtime: { sec: 3, nsec: 4 },
    ctime: { sec: 5, nsec: 6 },
    appends: true,
  }
  const w = new Writer()
  encodeOp(w, op, codec)
  const bytes = w.take()
  t.is(bytes.toString('hex'), `0a01050107000c01${'01'.repeat(32)}${'02'.repeat(32)}0c01000c000006040a06`)
  t.alike(decodeOp(new Reader(bytes), codec), op)
  const move = {
    ...op,
    moved: [
      { origin: 0, len: 5 },
      { origin: 9, len: 7 },
    ],
  }
  const other = new Writer()
  encodeOp(other, move, codec)
  const hex = other.take().toString('hex')
  t.is(hex, bytes.toString('hex').replace('0a0105010700', '0a01050107080200050907'))
  t.alike(decodeOp(new Reader(Buffer.from(hex, 'hex')), codec), move)
  await t.exception(() => decodeOp(new Reader(Buffer.from(hex.replace('0907', '0908'), 'hex')), codec), /moved lines/)
})

/** A protocol feature is enabled once all devices support it. Also tests the wire format of an append. */
import test from 'brittle'
import { Reader, Writer } from '../../lib/util/codec.js'
import type { Basis } from '../../lib/log/basis.js'
import { decodeOp, encodeOp, INO_HIGH, type Op } from '../../lib/log/ops.js'
import { Features, KNOWN, type FeaturesHost } from '../../lib/replica/members/features.js'
import { readHello, writeHello } from '../../lib/swarm/hello.js'
import { Warnings } from '../../lib/util/warnings.js'

const [A, B, C] = [1, 2, 3].map((n) => Buffer.alloc(32, n)) as [Buffer, Buffer, Buffer]

/** The drive as `device` sees it, with the members in `roles`. Announcements in it reach the watchers immediately. */
function drive(device: Buffer, roles: [Buffer, string][], isShared = true) {
  const known = new Map<string, string[]>()
  const begun = new Set<string>()
  const watchers: (() => void)[] = []
  const away = new Set<string>()
  const id = (key: Buffer) => key.toString('hex')
  const said = (what: () => void) => {
    what()
    for (const w of watchers) w()
  }
  const members = {
    all: () => roles.map(([device, role]) => ({ device, role })),
    get: (key: Buffer) => roles.map(([device, role]) => ({ device, role })).find((m) => m.device.equals(key)),
  }
  const warnings = new Warnings()
  const features = new Features({
    device: { publicKey: device },
    warnings,
    keys: { canWrite: true },
    clock: { nowMs: () => 1e12 },
    timers: { every: () => () => {} },
    settings: {
      known: (key: Buffer) => known.get(id(key)) ?? [],
      isDiscarded: () => false,
      hasBegun: (f: string) => begun.has(f),
      begin: (f: string) => {
        begun.add(f)
      },
      setKnown: (key: Buffer, list: string[]) => {
        known.set(id(key), [...list])
      },
      changed: {
        on: (w: () => void) => {
          watchers.push(w)
          return () => {}
        },
      },
    },
    replica: {
      members,
      engine: { isShared, ownLog: {} },
      localLog: { isHeld: false },
      journal: { stopped: null },
      isEnded: false,
      fencing: { isGone: (key: Buffer) => away.has(id(key)) },
      liveness: { heardMs: () => 1e12 },
    },
  } as unknown as FeaturesHost)
  features.start()
  return {
    features,
    warnings,
    states: (key: Buffer) => said(() => known.set(id(key), [...KNOWN])),
    setAside: (key: Buffer) => said(() => away.add(id(key))),
    joins: (key: Buffer, role: string) => said(() => roles.push([key, role])),
  }
}

test('a feature begins when all members know it, whoever is set aside does not count, and alone nothing begins', (t) => {
  const d = drive(A, [[A, 'full']])
  t.absent(d.features.has('append'), 'alone')
  d.joins(B, 'full')
  t.absent(d.features.has('append'), 'another has not said that it knows it')
  d.joins(C, 'full')
  d.states(B)
  t.absent(d.features.has('append'))
  d.setAside(C)
  t.ok(d.features.has('append'))
})

test('an older device is refused from then on, with what to do, and not when it only stores or is upgraded', (t) => {
  const d = drive(A, [
    [A, 'full'],
    [B, 'full'],
  ])
  const old = { kind: 'full', name: 'laptop' }
  t.is(d.features.refuses(C, old), undefined, 'nothing has begun')
  let told = 0
  d.features.changed.on(() => {
    told++
  })
  d.states(B)
  t.is(told, 1)
  t.ok(/laptop.*upgrade dfs/.test(d.features.refuses(C, old) ?? ''))
  t.is(d.warnings.all.length, 1)
  t.is(d.features.refuses(B, { kind: 'storage', name: 'box' }), undefined)
  t.is(d.features.refuses(C, { ...old, features: KNOWN }), undefined)
  t.alike(d.warnings.all, [])
})

test('devices that are no members share one warning, however many come', (t) => {
  const d = drive(A, [
    [A, 'full'],
    [B, 'full'],
  ])
  d.states(B)
  for (let i = 10; i < 200; i++) t.ok(d.features.refuses(Buffer.alloc(32, i), { kind: 'full', name: `guest ${i}` }))
  t.is(d.warnings.all.length, 1)
  t.ok(/guest 199/.test(d.warnings.all[0]))
})

test('a greeting tells the features, and is one that a dfs without them can read', (t) => {
  const hello = { kind: 'read-only' as const, name: 'x', certificate: undefined }
  t.alike(readHello(writeHello({ ...hello, features: ['append'] })), { ...hello, features: ['append'] })
  t.alike(readHello(writeHello(hello)), hello, 'an older one')
  // An older dfs expects a view at this position, and finds an empty one.
  const r = new Reader(writeHello({ ...hello, features: ['append'] }))
  r.byte()
  r.byte()
  r.bytes(64)
  r.bytes(1024)
  t.alike([r.uint(), r.fixed(32), r.uint()], [0, Buffer.alloc(32), 0])
})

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
    'unknown rules': `1204${link}`,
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

test('the encoding of an append never changes', (t) => {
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
})

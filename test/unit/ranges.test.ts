/** Every value that is accepted can be read back, both by this device after a crash and by other devices. */
import test, { type Assert } from 'brittle'
import { cpSync } from 'node:fs'
import { join } from 'node:path'
import { MAX_TIME_S, MIN_TIME_S } from '../../lib/limits.js'
import { Reader, Writer } from '../../lib/util/codec.js'
import { decodeOp, encodeOp, INO_HIGH, type Op } from '../../lib/log/ops.js'
import { faultOf } from '../../lib/log/ranges.js'
import { Database } from '../../lib/store/index/database.js'
import { Drive } from '../../lib/drive.js'
import { codeOf, scratchDir } from '../helpers/scratch.js'
import fc from '../helpers/properties.js'

const RUNS = 3000

const codec = { outgoing: (inc: number) => inc, incoming: (index: number) => index }

/** Numbers at and beyond the limits of each field, and values such as NaN. */
const number = fc.oneof(
  fc.constantFrom(
    0,
    1,
    -1,
    0.5,
    NaN,
    Infinity,
    0o777,
    0o7777,
    0o10000,
    0o100644,
    0o40755,
    0o120777,
    0o170000,
    0o200000,
    2 ** 31,
    2 ** 32 - 1,
    2 ** 32,
    2 ** 47,
    2 ** 47 + 1,
    999_999_999,
    1e9,
    MIN_TIME_S,
    MIN_TIME_S - 1,
    MAX_TIME_S,
    MAX_TIME_S + 1,
    2 ** 53,
    2 ** 63,
  ),
  fc.integer({ min: 0, max: 0o7777 }),
)
const time = fc.record({ sec: number, nsec: fc.oneof(number, fc.constant(0)) })
const bytes = fc
  .oneof(
    fc.constantFrom(
      '',
      '.',
      '..',
      'a',
      'a/b',
      'a\0b',
      'x'.repeat(64),
      'x'.repeat(65),
      'x'.repeat(255),
      'x'.repeat(256),
      'x'.repeat(4095),
      'x'.repeat(4096),
      'x'.repeat(65536),
      'x'.repeat(65537),
    ),
    fc.string({ minLength: 1, maxLength: 20 }),
  )
  .map((text) => Buffer.from(text))
const ino = fc.integer({ min: 1, max: 2 ** 31 }).map((n) => INO_HIGH + n)
const maybe = <T>(of: fc.Arbitrary<T>) => fc.option(of, { nil: undefined })

const OPS: Record<Op['type'], fc.Arbitrary<object>> = {
  create: fc.record({
    parent: ino,
    name: bytes,
    ino,
    mode: number,
    uid: number,
    gid: number,
    rdev: number,
    time,
    target: maybe(bytes),
    xattrs: maybe(fc.array(fc.tuple(bytes, bytes), { minLength: 1, maxLength: 17 })),
  }),
  link: fc.record({ ino, parent: ino, name: bytes, time }),
  unlink: fc.record({ parent: ino, name: bytes, ino, dir: fc.boolean(), time, version: maybe(ino) }),
  rename: fc.record({
    parent: ino,
    name: bytes,
    ino,
    newParent: ino,
    newName: bytes,
    over: ino,
    exchange: fc.boolean(),
    time,
    version: maybe(ino),
  }),
  setattr: fc.record({
    ino,
    mode: maybe(number),
    uid: maybe(number),
    gid: maybe(number),
    atime: maybe(time),
    mtime: maybe(time),
    ctime: time,
  }),
  content: fc.record({
    ino,
    base: ino,
    cut: fc.oneof(number, fc.constant(Infinity)),
    size: number,
    chunks: fc.constant([]),
    pieces: fc.constant([]),
    mtime: time,
    ctime: time,
    unnamed: maybe(fc.constant(true)),
    appends: maybe(fc.constant(true)),
    again: maybe(number),
  }),
  xattr: fc.record({ ino, name: bytes, value: fc.option(bytes), mode: maybe(number), ctime: time }),
  author: fc.record({ name: bytes }),
  close: fc.record({ ino }),
  call: fc.record({ session: fc.nat(), number: fc.nat(), place: fc.nat(), device: fc.constant(Buffer.alloc(32, 4)) }),
  lock: fc.record({
    ino,
    owner: fc.constant('0123456789abcdef'),
    isFlock: fc.boolean(),
    mode: fc.constantFrom('read', 'write', 'none', 'withdraw'),
    waits: fc.boolean(),
    start: number,
    end: fc.oneof(number, fc.constant(Infinity)),
    pid: number,
    ask: number,
  }),
  end: fc.record({ session: fc.nat() }),
  block: fc.record({ bytes }),
  repack: fc.record({
    ino,
    from: number,
    to: number,
    digest: fc.constant(Buffer.alloc(16, 1)),
    chunk: fc.record({ id: fc.constant(Buffer.alloc(32, 2)), h: fc.constant(Buffer.alloc(32, 3)), len: number }),
    identity: bytes,
  }),
  stamp: fc.record({ ino, version: ino, stamp: fc.constant(Buffer.alloc(32, 6)) }),
  record: fc.record({
    action: fc.constantFrom('create', 'append', 'delete'),
    name: bytes,
    data: fc.constantFrom(Buffer.alloc(0), Buffer.alloc(512, 7), Buffer.alloc(513)),
  }),
  aside: fc.record({
    device: fc.constant(Buffer.alloc(32, 1)),
    isBack: fc.boolean(),
    round: number,
    logs: fc.array(fc.record({ id: fc.constant(Buffer.alloc(16, 2)), seq: ino }), { maxLength: 3 }),
    voters: fc.constant([Buffer.alloc(32, 3)]),
  }),
}

for (const [type, fields] of Object.entries(OPS)) {
  test(`ranges: a ${type} that is accepted is read back as it was`, async (t) => {
    let accepted = 0
    await fc.assert(
      fc.property(fields, (given) => {
        const op = withoutAbsent({ type, ...given }) as Op
        if (faultOf(op) !== '') return
        accepted++
        const w = new Writer()
        encodeOp(w, op, codec)
        const r = new Reader(w.take())
        const back = decodeOp(r, codec)
        if (r.left !== 0 || JSON.stringify(plain(back)) !== JSON.stringify(plain(op)))
          throw new Error(`${JSON.stringify(op)} became ${JSON.stringify(back)}`)
      }),
      { numRuns: RUNS, seed: 5 },
    )
    t.ok(accepted > 0, `${accepted} of ${RUNS}`)
  })
}

/** Normalises an op for comparison: sorts its fields and drops undefined ones. */
function plain(op: Op): unknown {
  return Object.fromEntries(
    Object.entries(withoutAbsent(op))
      .map(([key, value]) => [key, value === Infinity ? 'all' : (value as unknown)])
      .sort(([a], [b]) => (String(a) < String(b) ? -1 : 1)),
  )
}

function withoutAbsent(op: object): object {
  return Object.fromEntries(Object.entries(op).filter(([, value]) => value !== undefined))
}

/** Syncs, then opens a copy of the store as it is on disk, as after a power cut. */
async function afterCrash(t: Assert, drive: Drive): Promise<Drive> {
  await drive.sync()
  const copy = join(scratchDir(t), 'store')
  cpSync(drive.dir, copy, { recursive: true })
  const opened = await Drive.open(copy)
  t.teardown(() => opened.close(), { order: -1, force: true })
  return opened
}

test('ranges: whatever a program asks the API for is refused, or is there after a crash', async (t) => {
  const drive = await Drive.create(join(scratchDir(t), 'store'))
  t.teardown(() => drive.close(), { order: -1, force: true })
  const file = await drive.open('/file', 'w')
  await file.write(0, Buffer.from('content'))
  const odd = [-1, 0.5, NaN, Infinity, 2 ** 32, 2 ** 53, 1e300]
  const calls: [string, () => Promise<unknown>][] = [
    ...odd.flatMap((n): [string, () => Promise<unknown>][] => [
      [`chmod ${n}`, () => drive.chmod('/file', n)],
      [`chown ${n}`, () => drive.chown('/file', n, 0)],
      [`utimes ${n}`, () => drive.utimes('/file', n, n)],
      [`truncate ${n}`, () => file.truncate(n)],
      [`write at ${n}`, () => file.write(n, Buffer.from('x'))],
      [`mkdir with mode ${n}`, () => drive.mkdir(`/dir ${n}`, { mode: n })],
    ]),
    ['a symlink to nothing', () => drive.symlink('', '/link')],
    ['a symlink to a NUL byte', () => drive.symlink('a\0b', '/link')],
    ['a long symlink', () => drive.symlink('x'.repeat(5000), '/link')],
    ['a long name', () => drive.mkdir(`/${'x'.repeat(256)}`)],
    ['an attribute with a NUL byte', () => drive.setXattr('/file', Buffer.from('user.a\0b'), Buffer.from('x'))],
    ['a large attribute', () => drive.setXattr('/file', Buffer.from('user.a'), Buffer.alloc(1 << 17))],
  ]
  for (const [what, call] of calls) {
    const code = await codeOf(call)
    t.absent(code.startsWith('not a DfsError'), `${what}: ${code}`)
  }
  await file.close()
  const again = await afterCrash(t, drive)
  const of = async (d: Drive) => {
    const { atimeMs, ...rest } = await d.stat('/file')
    return rest
  }
  t.alike(await of(again), await of(drive))
  const { entries, problems } = await again.fsck()
  t.ok(entries > 0 && !problems.some(({ kind }) => kind === 'log-chain'), 'others can read all of it')
})

test('ranges: a store with times beyond all that a log entry holds opens, and its undo records are read', async (t) => {
  const dir = join(scratchDir(t), 'store')
  const drive = await Drive.create(dir)
  await drive.mkdir('/a')
  await drive.close()
  const db = Database.open(join(dir, 'index.db'))
  db.sql.exec(
    `UPDATE inode SET mtime = 1 << 60, ctime = -(1 << 60); UPDATE meta SET value = 4 WHERE key = 'index_version'`,
  )
  db.close()
  const again = await Drive.open(dir)
  t.teardown(() => again.close())
  const inode = again.tree.get((await again.stat('/a')).ino)!
  t.alike([inode.mtime, inode.ctime], [MAX_TIME_S, MAX_TIME_S])
  again.share()
  await again.utimes('/a', 0, 0)
  await again.sync()
})

test('ranges: a log entry of commit c1b247c with such a time is read', (t) => {
  // A setattr of inode (1, 5) with mtime 2^60, which that commit encoded as 2^61 in nine bytes.
  const far = Buffer.from([0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x20])
  const op = decodeOp(new Reader(Buffer.concat([Buffer.from([5, 1, 5, 16]), far, Buffer.from([7, 2, 0])])), codec)
  t.alike(op, { type: 'setattr', ino: INO_HIGH + 5, mtime: { sec: MAX_TIME_S, nsec: 7 }, ctime: { sec: 1, nsec: 0 } })
})

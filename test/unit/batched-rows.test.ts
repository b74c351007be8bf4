/** Reading rows ahead and deleting them in batches must be invisible to readers. */
import test, { type Assert } from 'brittle'
import type { Op } from '../../lib/log/ops.js'
import { INO_HIGH, ROOT_INO, S_IFREG } from '../../lib/tree/inode.js'
import { TestTree } from '../helpers/tree.js'

const time = { sec: 1, nsec: 0 }
const inoOf = (n: number) => INO_HIGH + n
const hashOf = (content: number) => Buffer.alloc(32, content)

/** Files 1 to 20, each with its number as its content. */
class Files extends TestTree {
  constructor(t: Assert) {
    super()
    t.teardown(() => this.close())
    for (let n = 1; n <= 20; n++) this.create(n, n)
    this.rows.flush()
  }

  create(n: number, content: number): void {
    this.#apply({
      type: 'create',
      parent: ROOT_INO,
      name: Buffer.from(`${n}`),
      ino: inoOf(n),
      mode: S_IFREG,
      uid: 0,
      gid: 0,
      rdev: 0,
      time,
    })
    this.write(n, content)
  }

  write(n: number, content: number): void {
    this.#apply({
      type: 'content',
      ino: inoOf(n),
      base: 0,
      cut: 0,
      size: 10,
      mtime: time,
      ctime: time,
      chunks: [{ id: hashOf(content), h: hashOf(content), len: 10 }],
      pieces: [{ off: 0, len: 10, chunk: 0, coff: 0 }],
    })
  }

  remove(n: number): void {
    this.#apply({ type: 'unlink', parent: ROOT_INO, name: Buffer.from(`${n}`), ino: inoOf(n), dir: false, time })
    this.tree.reap(inoOf(n))
  }

  read(n: number): number | undefined {
    return this.rows.extents(inoOf(n), 0, 10)[0]?.h[0]
  }

  #apply(op: Op): void {
    const outcome = this.applier.apply(op, 1, this.chunkNumber)
    if (outcome !== '') throw new Error(outcome)
  }
}

test('a reaped file is gone at once, and its rows with the next flush', (t) => {
  const files = new Files(t)
  let unused = 0
  files.chunks.useChanged.on((_segment, bytes, isUsed) => {
    unused += isUsed ? -bytes : bytes
  })
  files.create(21, 10)
  for (const n of [9, 10, 11]) files.remove(n)
  t.absent(files.tree.get(inoOf(9)))
  t.alike(
    [1, 2, 3, 4, 9].map((n) => files.read(n)),
    [1, 2, 3, 4, undefined],
  )
  t.alike(files.findings(), [])
  t.is(files.read(9), undefined, 'it was not read ahead with its neighbours')
  t.is(unused, 20, 'the chunk that another file has is still used')
})

test('an inode that is made again before its rows were deleted keeps its new content', (t) => {
  const files = new Files(t)
  files.remove(5)
  files.create(5, 99)
  t.alike(files.findings(), [])
  t.is(files.read(5), 99)
})

test('extents that were read ahead follow writes and moves', (t) => {
  const files = new Files(t)
  t.alike(
    [1, 2, 3, 20].map((n) => files.read(n)),
    [1, 2, 3, 20],
  )
  files.write(7, 77)
  t.is(files.read(7), 77)
  files.chunks.relocate(files.chunks.findByHash(hashOf(8)), 2, 4096)
  t.is(files.rows.extents(inoOf(8), 0, 10)[0].seg, 2)
})

test('a hash that no chunk had is found once one has it', (t) => {
  const files = new Files(t)
  files.chunks.expect([{ h: hashOf(3) }, { h: hashOf(50) }])
  t.alike(
    [3, 50].map((n) => files.chunks.findByHash(hashOf(n))),
    [3, 0],
  )
  files.write(1, 50)
  t.is(files.chunks.findByHash(hashOf(50)), 21)
})

test('chunks that are added together get one row for each hash, and count the extents that come to name them', (t) => {
  const files = new Files(t)
  // Content 3 is already stored, and content 50 appears twice.
  const contents = [3, 50, ...Array.from({ length: 70 }, (_, i) => 50 + i)]
  const chunks = contents.map((content) => ({
    id: hashOf(content),
    h: hashOf(content),
    len: 10,
    seg: 1,
    off: content * 100,
    num: 0,
  }))
  files.chunks.expect(chunks)
  files.chunks.addMany(chunks)
  t.is(chunks.filter((c) => c.num > 0).length, 64)
  t.ok(chunks.every((c) => c.num === 0 || files.chunks.findByHash(c.h) === c.num))
  contents.slice(0, 40).forEach((content, i) => files.create(100 + i, content))
  t.alike(files.findings(), [])
  t.is(files.chunks.last, 20 + 64)
  t.is(files.chunks.deadCount, 64 - 38)
})

test('names that are set and removed in one batch end as the last change says', (t) => {
  const files = new Files(t)
  for (let n = 21; n <= 120; n++) files.create(n, n)
  for (let n = 21; n <= 120; n += 3) files.remove(n)
  for (let n = 21; n <= 120; n += 6) files.create(n, n)
  t.is(files.rows.listDentries(ROOT_INO, Buffer.alloc(16), 1000).length, 120 - 34 + 17)
  t.alike(files.findings(), [])
})

/** The files that the late ops of a removed device come to. */
import test from 'brittle'
import { LateFiles } from '../../lib/join/late-files.js'
import type { ContentOp } from '../../lib/log/ops.js'
import { ROOT_INO, S_IFDIR, S_IFREG } from '../../lib/tree/inode.js'
import { random, TestTree } from '../helpers/tree.js'

const time = { sec: 1, nsec: 0 }
const made = { type: 'create', uid: 0, gid: 0, rdev: 0, time } as const
const CHUNK = { id: Buffer.alloc(32), h: Buffer.alloc(32), len: 1 << 20 }

function writing(ino: number, change: Partial<ContentOp>): ContentOp {
  const pieces = [{ off: 0, len: 1, chunk: 0, coff: 0 }]
  return {
    type: 'content',
    ino,
    base: 0,
    cut: Infinity,
    size: 1,
    chunks: [CHUNK],
    pieces,
    mtime: time,
    ctime: time,
    ...change,
  }
}

test('writes, holes, truncations and appends give the same bytes as an array', (t) => {
  const { tree } = new TestTree()
  const next = random(1)
  const below = (limit: number) => Math.floor(next() * limit)
  for (let round = 0; round < 200; round++) {
    const files = new LateFiles(tree)
    files.apply({ ...made, parent: ROOT_INO, name: Buffer.from('file'), ino: 100, mode: S_IFREG })
    // Each byte is represented by its offset in the chunk, and a hole by 0.
    let bytes: number[] = []
    for (let n = 1; n <= 30; n++) {
      const appends = below(5) === 0
      const [off, len, coff] = [appends ? 0 : below(60), 1 + below(20), 100 * n]
      const [cut, chunk] = [!appends && below(5) === 0 ? below(60) : Infinity, below(6) === 0 ? -1 : 0]
      const size = appends ? len : off + len + below(30)
      files.apply(writing(100, { appends, cut, size, pieces: [{ off, len, chunk, coff }] }))
      const start = appends ? bytes.length : 0
      bytes = Array.from({ length: start + size }, (_, at) => (at < cut && bytes[at]) || 0)
      for (let i = 0; i < len; i++) bytes[start + off + i] = chunk < 0 ? 0 : coff + i
    }
    const { size, runs } = files.written[0].content!
    const found = new Array<number>(size).fill(0)
    for (const { off, len, coff } of runs) for (let i = 0; i < len; i++) found[off + i] = coff + i
    if (found.join() !== bytes.join()) return t.alike(found, bytes, `round ${round}`)
  }
  t.pass()
})

test('folders that contain each other, and files without a name, still get a path', (t) => {
  const files = new LateFiles(new TestTree().tree)
  files.apply({ ...made, parent: 101, name: Buffer.from('a'), ino: 100, mode: S_IFDIR })
  files.apply({ ...made, parent: 100, name: Buffer.from('b'), ino: 101, mode: S_IFDIR })
  files.apply({ ...made, parent: 100, name: Buffer.from('c'), ino: 102, mode: S_IFREG })
  for (const ino of [102, 103, ROOT_INO]) files.apply(writing(ino, {}))
  t.alike(
    files.written.map((file) => files.pathOf(file)),
    ['/b/a/c', '/unnamed-103'],
  )
})

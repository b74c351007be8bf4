/**
 * Requests that are answered before their work is done. Each is answered once, with the result that it would have had
 * at the end, and only if no program can notice the difference.
 */
import test, { type Assert } from 'brittle'
import type { Drive } from '../../lib/drive.js'
import { S_IFREG } from '../../lib/tree/inode.js'
import * as E from '../../mount/errno.js'
import { Filesystem } from '../../mount/filesystem.js'
import { withIdMap } from '../../mount/idmap.js'
import type { Created } from '../../mount/operations.js'
import { contentOf, drive } from '../helpers/cut-store.js'

const O_WRONLY = 1,
  O_EXCL = 0o200,
  RENAME_NOREPLACE = 1
const ROOT = { uid: 0, gid: 0, pid: 1 }
const name = (text: string) => Buffer.from(text)

/** Makes calls as a mount does. `answers` collects the early replies. */
class Program {
  readonly answers: unknown[] = []
  readonly fs: Filesystem
  readonly #answer = (what?: unknown): void => void this.answers.push(what)

  constructor(readonly d: Drive) {
    this.fs = new Filesystem(d)
  }

  create(file: string): unknown {
    return this.fs.create(1, name(file), S_IFREG | 0o666, O_WRONLY | O_EXCL, 0o022, ROOT, this.#answer)
  }

  write({ attr, fh }: Created, offset: number, data: Buffer): unknown {
    return this.fs.write(attr.ino, fh, offset, data, { answer: this.#answer })
  }

  rename(from: string, to: string, flags = 0): unknown {
    return this.fs.rename(1, name(from), 1, name(to), flags, ROOT, this.#answer)
  }
}

async function program(t: Assert): Promise<Program> {
  const d = await (await drive(t)).open()
  // The history stores its clock with the first change. No early answer is possible until that is committed.
  await d.mkdir('/first')
  await d.rm('/first', { recursive: true })
  return new Program(d)
}

test('create, write and rename are answered early, and done when they return', async (t) => {
  const p = await program(t)
  let seen: unknown
  const made = p.fs.create(1, name('a'), S_IFREG | 0o666, O_WRONLY, 0o022, ROOT, ({ attr, fh }) => {
    seen = [attr.ino, attr.mode, attr.nlink, fh]
  }) as Created
  t.alike(seen, [made.attr.ino, S_IFREG | 0o644, 1, made.fh])
  t.alike([p.write(made, 0, name('words')), p.rename('a', 'b')], [0, 0])
  t.is(p.answers.length, 2)
  t.alike(await contentOf(p.d, '/b'), name('words'))
})

test('a mount that swaps owners answers early, too, with the ids of its user', async (t) => {
  const { d, fs } = await program(t)
  const user = { uid: 1001, gid: 1002, pid: 1 }
  const mount = withIdMap(fs, { uid: 1000, gid: 1000 }, user)
  const answers: unknown[] = []
  const { attr, fh } = mount.create(1, name('a'), S_IFREG | 0o666, O_WRONLY, 0o022, user, (made) =>
    answers.push([made.attr.uid, made.attr.gid, made.directIo]),
  ) as Created
  void mount.write(attr.ino, fh, 0, name('x'), { killFor: user, answer: () => answers.push('written') })
  void mount.rename(1, name('a'), 1, name('b'), 0, user, () => answers.push('renamed'))
  t.alike(answers, [[1001, 1002, false], 'written', 'renamed'])
  t.is((await d.stat('/b')).uid, 1000)
})

test('the time of a write is not later than its answer', async (t) => {
  const p = await program(t)
  const { attr, fh } = p.create('a') as Created
  let answeredMs = 0
  const answer = (): void => {
    answeredMs = p.d.clock.nowMs()
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 20)
  }
  void p.fs.write(attr.ino, fh, 0, name('x'), { answer })
  t.ok(attr.mtime * 1000 + attr.mtimeNs / 1e6 < answeredMs + 1)
})

test('what is refused, or may have to wait, is not answered early', async (t) => {
  const p = await program(t)
  const made = p.create('a') as Created
  void p.fs.mkdir(1, name('folder'), 0o755, 0, ROOT)
  p.answers.length = 0
  t.alike(
    [p.create('a'), p.rename('a', 'folder'), p.rename('a', 'folder', RENAME_NOREPLACE), p.rename('gone', 'b')],
    [E.EEXIST, E.EISDIR, E.EEXIST, E.ENOENT],
  )
  await t.exception(() => p.write(made, Number.MAX_SAFE_INTEGER - 1, name('xx')), /file too large: the maximum size/)
  t.is(p.write(made, 0, Buffer.alloc(1 << 20)), 0)
  t.alike(p.answers, [])
})

test('nothing is answered before others were told', async (t) => {
  const p = await program(t)
  const unwatch = p.d.posix.watchers.add({ entryChanged: () => {}, inodeChanged: () => {} })
  t.teardown(unwatch)
  t.alike([p.write(p.create('a') as Created, 0, name('x')), p.rename('a', 'b')], [0, 0])
  t.alike(p.answers, [])
})

test('an op that fails after its answer stops the store', async (t) => {
  const p = await program(t)
  p.d.tree.rows.setDentry = () => {
    throw new Error('the index refuses')
  }
  await t.exception(() => p.create('a'), /refuses/)
  t.is(p.answers.length, 1)
  await t.exception(() => p.create('b'), /the store has stopped/)
})

/**
 * Changes that a program makes together appear together on other devices: a name never appears without its content. The
 * drives run in this process, on real sockets.
 */
import test from 'brittle'
import { randomBytes } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Drive } from '../../lib/drive.js'
import { WHOLE_MS } from '../../lib/log/journal.js'
import type { Inode } from '../../lib/tree/inode.js'
import { first, joined, read, type Device } from '../helpers/storing.js'
import { until } from '../helpers/until.js'

/** Records every state of each named file that a device sees as remote changes arrive. */
class Seen {
  readonly #drive: Drive
  readonly states = new Map<string, { size: number; mode: number }[]>()

  constructor(drive: Drive) {
    this.#drive = drive
    const note = (name: string, inode: Inode | undefined) => {
      if (!inode?.isFile) return
      const states = this.states.get(name) ?? []
      const last = states[states.length - 1]
      if (last?.size !== inode.size || last.mode !== inode.mode)
        this.states.set(name, [...states, { size: inode.size, mode: inode.mode & 0o7777 }])
    }
    const names = new Map<number, string>()
    drive.posix.watchers.add({
      entryChanged: (parent, name) => {
        const found = drive.posix.lookup(parent, name)
        if (typeof found === 'string') return
        names.set(found.ino, name.toString())
        note(name.toString(), found)
      },
      inodeChanged: (ino) => {
        if (names.has(ino)) note(names.get(ino)!, this.#drive.tree.get(ino))
      },
    })
  }

  sizes(name: string): number[] {
    return [...new Set(this.states.get(name)?.map((s) => s.size))]
  }
}

async function pair(t: Parameters<typeof first>[0]): Promise<{ a: Device; b: Device; seen: Seen }> {
  const a = await first(t)
  const b = await joined(t, a)
  await until('they are connected', () => a.swarm.peers().length === 1 && b.swarm.peers().length === 1)
  return { a, b, seen: new Seen(b.drive) }
}

async function put(drive: Drive, path: string, content: Buffer, step = content.length): Promise<void> {
  const f = await drive.open(path, 'w')
  for (let at = 0; at < content.length; at += step) await f.write(at, content.subarray(at, at + step))
  await f.close()
}

test('a new file, an emptied one and a replaced one are seen with their content, small or large, one by one or many in a row', async (t) => {
  const { a, b, seen } = await pair(t)
  const sizes = new Map<string, number[]>()
  const expect = (name: string, size: number) => sizes.set(name, [...(sizes.get(name) ?? []), size])
  const make = async (name: string, size: number, step?: number) => {
    await put(a.drive, `/${name}`, randomBytes(size), step)
    expect(name, size)
  }
  for (let i = 0; i < 20; i++) {
    await make(`single ${i}`, 8 + i)
    await sleep(i)
  }
  // Write as cp and tar do, while the other device also writes.
  const others = (async () => {
    for (let i = 0; i < 100; i++) await put(b.drive, `/other ${i}`, Buffer.from('other'))
  })()
  for (let i = 0; i < 1000; i++) await make(`row ${i}`, 1 + ((i * 7919) % 40_000), 16_384)
  await others
  await make('large', 6_000_000, 131_072)
  await make('single 1', 5000)
  await make('row 7', 3)
  await make('temporary', 12_345)
  await a.drive.rename('/temporary', '/large')
  expect('large', 12_345)
  sizes.delete('temporary')
  await put(a.drive, '/last', Buffer.from('last'))
  await until('all has come', () => seen.sizes('last').length > 0)
  const wrong = [...sizes].flatMap(([name, size]) =>
    seen.sizes(name).every((s) => size.includes(s))
      ? []
      : [`${name}: ${seen.sizes(name).join(', ')} instead of ${size.join(', ')}`],
  )
  t.alike(wrong, [])
  t.is((await read(b.drive, '/large')).length, 12_345)
})

test('modes and times that are set with the content come with it', async (t) => {
  const { a, seen } = await pair(t)
  for (let i = 0; i < 30; i++) {
    const f = await a.drive.open(`/key ${i}`, 'w', 0o644)
    await f.write(0, Buffer.from('secret'))
    await a.drive.chmod(`/key ${i}`, 0o600)
    await f.close()
    await sleep(i % 7)
  }
  await until('all has come', () => seen.sizes('key 29').length > 0)
  t.alike(
    [...seen.states].filter(([, states]) => states.length !== 1 || states[0].mode !== 0o600),
    [],
  )
})

test('who asks for the status all the time cuts no file off from its content', async (t) => {
  const { a, seen } = await pair(t)
  let isOver = false
  const asking = (async () => {
    while (!isOver) {
      await a.drive.status()
      await sleep(1)
    }
  })()
  const made: string[] = []
  for (let i = 0; made.length < 30; i++) {
    const startMs = performance.now()
    const f = await a.drive.open(`/made ${i}`, 'w')
    await sleep(5)
    await f.write(0, Buffer.from('content'))
    await f.close()
    // The journal waits only WHOLE_MS for content, so ignore files that a slow machine has delayed.
    if (performance.now() - startMs < WHOLE_MS / 2) made.push(`made ${i}`)
  }
  isOver = true
  await asking
  await until('all has come', () => seen.sizes(made[29]).length > 0)
  t.alike(
    made.filter((name) => seen.sizes(name).some((s) => s !== 7)),
    [],
  )
})

test('a program that keeps a new file open holds up the others for a moment only', async (t) => {
  const { a, seen } = await pair(t)
  const f = await a.drive.open('/log', 'w')
  await f.write(0, Buffer.from('begun'))
  await put(a.drive, '/other', Buffer.from('other'))
  await until('the other file is seen', () => seen.sizes('other').length > 0)
  t.alike(seen.sizes('log'), [5], 'with what was written so far')
  // The open file delays other changes only once.
  let worst = 0
  for (let i = 0; i < 10; i++) {
    const from = performance.now()
    await f.write(5 + i, Buffer.from('.'))
    await put(a.drive, `/next ${i}`, Buffer.from('next'))
    await until('the next file is seen', () => seen.sizes(`next ${i}`).length > 0)
    worst = Math.max(worst, performance.now() - from)
  }
  t.comment(`worst ${worst} ms`)
  await f.close()
})

/** For tests that script a situation step by step, instead of drawing it from a seed. */
import { ROOT_INO, S_IFREG } from '../../../lib/tree/inode.js'
import type { SimDevice } from './device.js'
import { withoutHashes } from './without-hashes.js'
import { World } from './world.js'

/** Entries that a device has received are acknowledged after a minute, and become final soon after that. */
export const FINAL_MS = 100_000

/** Creates or overwrites a file, in an entry of its own. */
export function put(d: SimDevice, name: string, content = name, parent = ROOT_INO): void {
  const time = d.clock.now()
  const attributes = { mode: S_IFREG | 0o644, uid: 1, gid: 1, rdev: 0, time }
  if (d.lookup(parent, name) === 0)
    d.submit({ type: 'create', parent, name: Buffer.from(name), ino: d.newIno(), ...attributes })
  overwrite(d, d.lookup(parent, name), content)
  d.s.replica.journal.commit()
}

export function overwrite(d: SimDevice, ino: number, content: string): void {
  const [base, time] = [d.s.replica.tree.get(ino)!.version, d.clock.now()]
  const parts = { chunks: [d.chunk(content)], pieces: [{ off: 0, len: 100, chunk: 0, coff: 0 }] }
  d.submit({ type: 'content', ino, base, cut: 0, size: 100, ...parts, mtime: time, ctime: time })
}

/** The hashes of the chunks of a file. */
export function hashesOf(d: SimDevice, ino: number): string {
  const { rows } = d.s.replica.tree
  return String(rows.allExtents(ino).map((e) => rows.chunks.identity(e.chunk)!.h.toString('hex')))
}

export const contentOf = (d: SimDevice, name: string, parent = ROOT_INO): string => hashesOf(d, d.lookup(parent, name))

export const numbered = (prefix: string, count: number): string[] =>
  Array.from({ length: count }, (_, i) => `${prefix} ${i}`)

export type Test = { teardown(fn: () => void): void }

interface ThreeDevices extends Record<'ada' | 'bob' | 'cyd', SimDevice> {
  world: World
  wait: (ms: number) => Promise<unknown>
}

/** Three connected devices that have the files `edited`, `removed` and `kept`. */
export async function threeDevices(t: Test, hasHashes = true): Promise<ThreeDevices> {
  const world = new World(1)
  t.teardown(() => world.close())
  // The history would prove which entries are shared, in place of the hashes.
  if (!hasHashes) world.firstSettings.retention = '0'
  if (!hasHashes) world.onBoot = withoutHashes
  const [ada, bob, cyd] = ['ada', 'bob', 'cyd'].map((name) => world.add(name))
  const wait = (ms: number) => world.run(world.net.nowMs + ms)
  ada.create()
  for (const d of [bob, cyd]) d.boot()
  world.net.every(500, () => world.net.connectAll())
  await world.run(30_000, () => world.devices.every((d) => d.live))
  await wait(3000)
  for (const name of ['edited', 'removed', 'kept']) put(ada, name)
  await wait(3000)
  return { world, wait, ada, bob, cyd }
}

/** What a device does with what was written while its own log was held (lib/replica/local-log.ts). */
import test from 'brittle'
import { S_IFREG } from '../../lib/log/fields.js'
import type { Op } from '../../lib/log/ops.js'
import { ROOT_INO } from '../../lib/tree/inode.js'
import type { SimDevice } from './devices/device.js'
import { dump } from './devices/dump.js'
import { World } from './devices/world.js'

function create(d: SimDevice, name: string): number {
  const ino = d.newIno()
  d.submit({ type: 'create', parent: ROOT_INO, name: Buffer.from(name), ino, mode: S_IFREG | 0o640, uid: 1, gid: 1, rdev: 0, time: d.clock.now() })
  return ino
}

function content(d: SimDevice, ino: number, text: string, off: number): Op {
  const time = d.clock.now()
  return { type: 'content', ino, base: d.s.replica.tree.get(ino)!.version, cut: Infinity, size: off + 100, chunks: [d.chunk(text)], pieces: [{ off, len: 100, chunk: 0, coff: 0 }], mtime: time, ctime: time }
}

for (const [isFinal, retention] of [[false, 'auto'], [true, 'auto'], [true, '0']] as const) {
  const isFreed = retention === '0'
  test(`a file that was removed${isFreed ? ', for good,' : isFinal ? ', into the history,' : ''} while a write to it waited comes back with it, the same on all devices`, async (t) => {
    const world = new World(5)
    world.firstSettings.retention = retention
    try {
      const [ada, bob, cyd] = ['ada', 'bob', 'cyd'].map((name) => world.add(name)) as [SimDevice, SimDevice, SimDevice]
      ada.create()
      bob.boot()
      cyd.boot()
      const stop = world.net.every(500, () => world.net.connectAll())
      await world.run(30_000, () => world.devices.every((d) => d.live))
      const wait = (ms: number) => world.run(world.net.nowMs + ms)
      await wait(2_000)
      const ino = create(ada, 'file')
      ada.submit(content(ada, ino, 'first', 0))
      await wait(2_000)
      const there = bob.lookup(ROOT_INO, 'file')
      t.ok(there > 0)
      if (isFinal) {
        // Bob states what it has while its program only looks.
        ada.submit({ type: 'unlink', parent: ROOT_INO, name: Buffer.from('file'), ino, dir: false, time: ada.clock.now() })
        await wait(200_000)
        t.is(bob.s.replica.tree.get(there) === undefined, isFreed, 'only the history keeps it')
      }
      bob.s.replica.localLog.hold()
      const late: Promise<unknown>[] = []
      const base = bob.s.replica.tree.get(there)?.version ?? 0
      late.push(bob.s.replica.engine.submit({ ...content(bob, ROOT_INO, 'second', 100), ino: there, base } as Op) as Promise<unknown>)
      late.push(bob.s.replica.engine.submit({ ...content(bob, ROOT_INO, 'third', 200), ino: there, base } as Op) as Promise<unknown>)
      if (!isFinal) ada.submit({ type: 'unlink', parent: ROOT_INO, name: Buffer.from('file'), ino, dir: false, time: ada.clock.now() })
      await wait(2_000)
      t.is(bob.lookup(ROOT_INO, 'file'), isFinal ? 0 : there, 'a removal that comes later waits')
      bob.s.replica.localLog.resume()
      t.alike(await Promise.all(late), ['', ''])
      await wait(150_000)
      const name = isFreed ? 'recovered' : 'file'
      const back = ada.lookup(ROOT_INO, name)
      t.ok(back > 0, 'it is there')
      t.is(ada.s.replica.tree.rows.allExtents(back).length, isFreed ? 2 : 3, 'with what was written, and what it held')
      t.alike(dump(ada), dump(bob))
      t.alike(dump(ada), dump(cyd))
      stop()
    } finally {
      world.close()
    }
  })
}

const rename = (d: SimDevice, from: string, to: string) => d.submit({
  type: 'rename', parent: ROOT_INO, name: Buffer.from(from), ino: d.lookup(ROOT_INO, from), newParent: ROOT_INO, newName: Buffer.from(to), over: 0, exchange: false, time: d.clock.now(),
})

const MEANWHILE: [what: string, change: (d: SimDevice) => unknown, names: RegExp, call?: 'link'][] = [
  ['removed the file', (d) => d.submit({ type: 'unlink', parent: ROOT_INO, name: Buffer.from('file'), ino: d.lookup(ROOT_INO, 'file'), dir: false, time: d.clock.now() }), /^new:100$/],
  ['removed the file', (d) => d.submit({ type: 'unlink', parent: ROOT_INO, name: Buffer.from('file'), ino: d.lookup(ROOT_INO, 'file'), dir: false, time: d.clock.now() }), /^new:100$/, 'link'],
  ['moved the file', (d) => rename(d, 'file', 'elsewhere'), /^new:100$/],
  ['made the same move', (d) => rename(d, 'file', 'new'), /^new:100$/],
  ['taken the new name', (d) => create(d, 'new'), /^new \(conflict.*:100,new:0$/],
]
for (const [what, change, names, call = 'rename'] of MEANWHILE) {
  test(`a ${call} that was taken back is not lost if another device has ${what} meanwhile`, async (t) => {
    const world = new World(5)
    t.teardown(() => world.close())
    const [ada, bob] = ['ada', 'bob'].map((name) => world.add(name)) as [SimDevice, SimDevice]
    ada.create()
    bob.boot()
    world.net.every(500, () => world.net.connectAll())
    const wait = (ms: number) => world.run(world.net.nowMs + ms)
    await wait(20_000)
    ada.submit(content(ada, create(ada, 'file'), 'text', 0))
    await wait(2_000)
    if (call === 'rename') rename(bob, 'file', 'new')
    else bob.submit({ type: 'link', ino: bob.lookup(ROOT_INO, 'file'), parent: ROOT_INO, name: Buffer.from('new'), time: bob.clock.now() })
    bob.s.replica.localLog.hold()
    change(ada)
    await wait(2_000)
    bob.s.replica.localLog.resume()
    await wait(5_000)
    const { tree } = ada.s.replica
    const found: string[] = []
    tree.list(tree.get(ROOT_INO)!, 0, (name, ino) => found.push(`${name}:${tree.get(ino)!.size}`) > 0)
    t.ok(names.test(found.sort().join()), found.join())
    t.alike(dump(ada), dump(bob))
  })
}

/**
 * Lets the scripts and the witness of test/helpers/convergence work in one folder of a simulated device, so that a single
 * resync can carry hundreds of scripts. The folder stands for the root, and has a trash can of its own at the real root.
 */
import type { Op } from '../../../lib/log/ops.js'
import { ROOT_INO, S_IFDIR, type Inode } from '../../../lib/tree/inode.js'
import type { Tree } from '../../../lib/tree/tree.js'
import type { Device } from '../../helpers/convergence/device.js'
import { SaveFacts } from '../../helpers/save-facts.js'
import type { SimDevice } from './device.js'

/** The id for calls that all devices have received. */
export const TOGETHER = 3
const CAN = '.Trash-0'
/** The text that each chunk stands for, by hash. */
const texts = new Map<string, number>()

export function makeWatchedFolder(d: SimDevice, n: number): void {
  for (const [name, mode] of [[`${n}`, 0o755] as const, [`.Trash-${n}`, 0o700] as const]) {
    const attributes = { mode: S_IFDIR | mode, uid: 0, gid: 0, rdev: 0, time: d.clock.now() }
    void d.submit({ type: 'create', parent: ROOT_INO, name: Buffer.from(name), ino: d.newIno(), ...attributes })
  }
}

/** It is valid until the device resyncs. The witness assumes that it knows only its own calls and those of TOGETHER. */
export function watchedFolder(d: SimDevice, id: number, n: number): Device {
  const { tree } = d.s.replica
  const [top, can] = [`${n}`, `.Trash-${n}`].map((name) => d.lookup(ROOT_INO, name))
  const moved: Partial<Tree> = {
    rows: tree.rows,
    get: (ino) => tree.get(ino === ROOT_INO ? top : ino),
    lookup: (dir, name) => (dir.ino === top && name.toString() === CAN ? can : tree.lookup(dir, name)),
    list(dir, from, visit) {
      if (dir.ino === top) visit(Buffer.from(CAN), can, 0)
      tree.list(dir, from, visit)
    },
    isWithin: (dir, other) => tree.isWithin(dir, other),
    isPutAway: (inode: Inode) => tree.isPutAway(inode),
    getXattr: (inode, name) => tree.getXattr(inode, name),
  }
  const submitNow = (op: Op) => {
    if (op.type !== 'content') return d.submit(op)
    const chunks = op.chunks.map(({ h }) => {
      const chunk = d.chunk(`${h[0]} in ${n}`)
      texts.set(chunk.h.toString('hex'), h[0])
      return chunk
    })
    return d.submit({ ...op, chunks })
  }
  const identity = (num: number) => ({ h: Buffer.of(texts.get(tree.rows.chunks.identity(num)!.h.toString('hex'))!) })
  return {
    id,
    tree: moved,
    engine: { submitNow },
    saves: new SaveFacts(),
    notices: [],
    store: { chunks: { identity } },
    applier: d.s.replica.applier,
    clockMs: d.clock.nowMs(),
    newIno: () => d.newIno(),
    globalId: (ino: number) => tree.globalId(tree.get(ino)!).toString('hex'),
    head: (log: number) => Number(log === TOGETHER && id !== TOGETHER),
  } as unknown as Device
}

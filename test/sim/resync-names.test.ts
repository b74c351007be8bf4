/**
 * Where the other devices have changed nothing, a resync must give exactly the tree that the returning device had.
 * Elsewhere it must keep each file that neither side has unlinked. Symlinks serve as files, since no two are equal.
 */
import test from 'brittle'
import { namesBelow } from '../../lib/join/diverged-folders.js'
import { ROOT_INO, S_IFDIR, S_IFLNK } from '../../lib/tree/inode.js'
import { IS_LONG } from '../helpers/long.js'
import type { SimDevice } from './devices/device.js'
import { World } from './devices/world.js'

const SEEDS = IS_LONG ? 40 : 2
const FOLDERS = 60
/** Both devices change the first so many. */
const CONTESTED = 30

/** Each inode has its own owner, by which the listing identifies it. */
let nextOwner = 1

function create(d: SimDevice, parent: number, name: Buffer, type: number): void {
  const attributes = { mode: type | 0o755, uid: nextOwner++, gid: 1, rdev: 0, time: d.clock.now() }
  void d.submit({
    type: 'create',
    parent,
    name,
    ino: d.newIno(),
    ...attributes,
    ...(type === S_IFLNK && { target: Buffer.from(String(nextOwner)) }),
  })
}

const below = ({ s }: SimDevice, top: number) => [...namesBelow(s.replica.tree, s.replica.tree.get(top)!)]

/** The tree refuses the ops that make no sense. */
function change(world: World, d: SimDevice, top: number): void {
  const all = below(d, top)
  const newParent = world.pick([top, top, ...all.flatMap(({ inode }) => (inode.isDir ? inode.ino : []))])
  const newName = Buffer.from(world.pick(['a', 'b', 'c']))
  const over = d.lookup(newParent, newName.toString())
  if (all.length === 0 || (!over && world.chance(0.4)))
    return create(d, newParent, newName, world.pick([S_IFDIR, S_IFLNK]))
  const { parent, name, inode } = world.pick(all)
  const common = { parent, name, ino: inode.ino, time: d.clock.now() }
  if (world.chance(0.25)) void d.submit({ type: 'unlink', ...common, dir: inode.isDir })
  else if (!over && inode.isLink && world.chance(0.3))
    void d.submit({ type: 'link', ...common, parent: newParent, name: newName })
  else if (over !== inode.ino) void d.submit({ type: 'rename', ...common, newParent, newName, over, exchange: false })
}

function listing(d: SimDevice, folder: string): string {
  const paths = new Map<number, string>()
  const lines = below(d, d.lookup(ROOT_INO, folder)).map(({ parent, name, inode }) => {
    paths.set(inode.ino, `${paths.get(parent) ?? ''}${name.toString()}${inode.isDir ? '/' : ''}`)
    return `${paths.get(inode.ino)}:${inode.uid}`
  })
  return lines.sort().join(' ')
}

const filesIn = (text: string): string[] => text.match(/(?<=[^/]:)\d+/g) ?? []

for (let seed = 1; seed <= SEEDS; seed++)
  test(`seed ${seed}: random creations, moves, links and removals survive a resync`, async (t) => {
    const world = new World(seed)
    t.teardown(() => world.close())
    const { net } = world
    const wait = (ms: number) => world.run(net.nowMs + ms)
    const folders = Array.from({ length: FOLDERS }, (_, i) => String(i))
    const work = (d: SimDevice, count = FOLDERS) =>
      folders.slice(0, count).map((folder) => {
        for (let n = world.between(4, 20); n > 0; n--) change(world, d, d.lookup(ROOT_INO, folder))
        return listing(d, folder)
      })
    const [ada, bob] = [world.add('ada'), world.add('bob')]
    ada.create()
    for (const folder of folders) create(ada, ROOT_INO, Buffer.from(folder), S_IFDIR)
    const before = work(ada)
    bob.boot()
    net.every(500, () => net.connectAll())
    await wait(20_000)
    net.partition([['ada'], ['bob']])
    await wait(30_000)
    ada.s.replica.roster.setAside(bob.publicKey)
    const [theirs, expected] = [work(ada, CONTESTED), work(bob)]
    await wait(5000)
    net.heal()
    await wait(30_000)
    t.is(world.counts['begun anew'], 1)
    const results = folders.map((folder, i) => ({
      before: before[i],
      wanted: expected[i],
      result: listing(ada, folder),
    }))
    t.alike(
      results.slice(CONTESTED).filter(({ wanted, result }) => wanted !== result),
      [],
    )
    const losses = theirs.flatMap((other, i) => {
      const [base, ours, others, result] = [before[i], expected[i], other, results[i].result].map(filesIn)
      const count = (files: string[], file: string) => files.filter((one) => one === file).length
      const isKept = (file: string) => Math.min(count(ours, file), count(others, file)) >= count(base, file)
      return [...ours, ...others].some((file) => isKept(file) && !result.includes(file)) ? { ...results[i], other } : []
    })
    t.alike(losses, [])
  })

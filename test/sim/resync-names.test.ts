/**
 * Where the other devices have changed nothing, a resync must give exactly the tree that the returning device had.
 * Elsewhere it must keep each file that neither side has unlinked, each content that neither has replaced, and each
 * mode that only one has changed.
 */
import test from 'brittle'
import { isDeepStrictEqual } from 'node:util'
import { namesBelow } from '../../lib/join/diverged-folders.js'
import { ROOT_INO, S_IFDIR, S_IFLNK, S_IFREG } from '../../lib/tree/inode.js'
import { IS_LONG } from '../helpers/long.js'
import type { SimDevice } from './devices/device.js'
import { hashesOf, overwrite } from './devices/scripted.js'
import { World } from './devices/world.js'

const SEEDS = IS_LONG ? 40 : 2
const FOLDERS = 60
/** Both devices change the first so many. */
const CONTESTED = 30
const OPEN_MODES = [0o755, 0o775]
const MODES = [0o700, 0o750, ...OPEN_MODES]

/** Only every third folder gets private subfolders, because these make the modes of files less certain (`hasMode`). */
const hasPrivateFolders = (folder: string): boolean => Number(folder) % 3 === 0

/** A name in a folder. No two inodes have the same owner, and no two saves the same content. */
interface Listed {
  path: string
  owner: number
  mode: number
  /** Empty for a folder. */
  content: string
}

/** One folder before the devices were separated, on each of them afterwards, and after the resync. */
type Versions = Record<'base' | 'ours' | 'theirs' | 'result', Listed[]> & { folder: string }

let nextNumber = 1
/** By device and owner. A change of mode counts even if it sets the mode that the file had. */
const changedModes = new Set<string>()

function create(d: SimDevice, parent: number, name: Buffer, type: number): number {
  const [ino, uid] = [d.newIno(), nextNumber++]
  const attributes = { mode: type | 0o755, uid, gid: 1, rdev: 0, time: d.clock.now() }
  const target = type === S_IFLNK && { target: Buffer.from(`target ${uid}`) }
  void d.submit({ type: 'create', parent, name, ino, ...attributes, ...target })
  if (type === S_IFREG) overwrite(d, ino, `content ${uid}`)
  return ino
}

function saveByRename(d: SimDevice, parent: number, newName: Buffer, over: number): void {
  const name = Buffer.from('temporary')
  const from = { parent, name, ino: create(d, parent, name, S_IFREG) }
  void d.submit({ type: 'rename', ...from, newParent: parent, newName, over, exchange: false, time: d.clock.now() })
}

const below = ({ s }: SimDevice, top: number) => [...namesBelow(s.replica.tree, s.replica.tree.get(top)!)]

/** The tree refuses the ops that make no sense. */
function change(world: World, d: SimDevice, folder: string): void {
  const top = d.lookup(ROOT_INO, folder)
  const all = below(d, top)
  const newParent = world.pick([top, top, ...all.flatMap(({ inode }) => (inode.isDir ? inode.ino : []))])
  const newName = Buffer.from(world.pick(['a', 'b', 'c']))
  const over = d.lookup(newParent, newName.toString())
  if (all.length === 0 || (!over && world.chance(0.4)))
    return void create(d, newParent, newName, world.pick([S_IFDIR, S_IFDIR, S_IFREG, S_IFREG, S_IFLNK]))
  const { parent, name, inode } = world.pick(all)
  const common = { parent, name, ino: inode.ino, time: d.clock.now() }
  const modes = inode.isDir && !hasPrivateFolders(folder) ? OPEN_MODES : MODES
  if (inode.isFile && world.chance(0.2)) overwrite(d, inode.ino, `content ${nextNumber++}`)
  else if (inode.isFile && world.chance(0.25)) saveByRename(d, parent, name, inode.ino)
  else if (!inode.isLink && world.chance(inode.isFile ? 0.4 : 0.15)) {
    void d.submit({ type: 'setattr', ino: inode.ino, mode: world.pick(modes), ctime: common.time })
    changedModes.add(`${d.name} ${inode.uid}`)
  } else if (world.chance(0.25)) void d.submit({ type: 'unlink', ...common, dir: inode.isDir })
  else if (!over && !inode.isDir && world.chance(0.3))
    void d.submit({ type: 'link', ...common, parent: newParent, name: newName })
  else if (over !== inode.ino) void d.submit({ type: 'rename', ...common, newParent, newName, over, exchange: false })
}

function listing(d: SimDevice, folder: string): Listed[] {
  const paths = new Map<number, string>()
  const listed = below(d, d.lookup(ROOT_INO, folder)).map(({ parent, name, inode }) => {
    const path = `${paths.get(parent) ?? ''}${name.toString()}${inode.isDir ? '/' : ''}`
    paths.set(inode.ino, path)
    const content = inode.isLink ? String(d.s.replica.tree.readlink(inode)) : hashesOf(d, inode.ino).slice(0, 12)
    return { path, owner: inode.uid, mode: inode.mode, content }
  })
  return listed.sort((a, b) => a.path.localeCompare(b.path))
}

const filesOf = (listed: Listed[]): Listed[] => listed.filter(({ path }) => !path.endsWith('/'))

/** A resync may close a file to the group and to others if a side has put it into a private folder. */
function hasMode(folder: string, { path, mode }: Listed, wanted: number): boolean {
  const mayBeClosed = hasPrivateFolders(folder) && !path.endsWith('/')
  return mode === wanted || (mayBeClosed && [wanted & ~0o007, wanted & ~0o077].includes(mode))
}

/** Whether the result lacks a file, or a content, of which neither side has fewer names than before. */
function lacks(key: 'owner' | 'content', { base, ours, theirs, result }: Versions): boolean {
  return filesOf([...ours, ...theirs]).some((file) => {
    const count = (listed: Listed[]) => listed.filter((one) => one[key] === file[key]).length
    return Math.min(count(ours), count(theirs)) >= count(base) && count(result) === 0
  })
}

/** Whether a file that both sides have kept, with its content, lacks the mode that only one of them has given it. */
function lacksMode({ folder, base, ours, theirs, result }: Versions): boolean {
  return filesOf(base).some(({ content, mode }) => {
    const [[our], [their], found] = [ours, theirs, result].map((side) => side.filter((one) => one.content === content))
    if (!our || !their || (changedModes.has(`bob ${our.owner}`) && their.mode !== mode)) return false
    return !found.every((one) => hasMode(folder, one, our.mode === mode ? their.mode : our.mode))
  })
}

/** Whether the returning device has changed something of a file that it still has. */
const hasChanged = (key: 'content' | 'mode', { base, ours }: Versions): boolean =>
  filesOf(base).some((file) => ours.some((one) => one.owner === file.owner && one[key] !== file[key]))

for (let seed = 1; seed <= SEEDS; seed++)
  test(`seed ${seed}: random saves, modes, moves, links and removals survive a resync`, async (t) => {
    const world = new World(seed)
    t.teardown(() => world.close())
    const { net } = world
    const wait = (ms: number) => world.run(net.nowMs + ms)
    const folders = Array.from({ length: FOLDERS }, (_, i) => String(i))
    const work = (d: SimDevice, count = FOLDERS) =>
      folders.slice(0, count).map((folder) => {
        for (let n = world.between(4, 20); n > 0; n--) change(world, d, folder)
        return listing(d, folder)
      })
    const [ada, bob] = [world.add('ada'), world.add('bob')]
    ada.create()
    for (const folder of folders) create(ada, ROOT_INO, Buffer.from(folder), S_IFDIR)
    const base = work(ada)
    bob.boot()
    net.every(500, () => net.connectAll())
    await wait(20_000)
    net.partition([['ada'], ['bob']])
    await wait(30_000)
    ada.s.replica.roster.setAside(bob.publicKey)
    const [theirs, ours] = [work(ada, CONTESTED), work(bob)]
    await wait(5000)
    net.heal()
    await wait(30_000)
    t.is(world.counts['begun anew'], 1)
    const all = folders.map((folder, i): Versions => {
      return { folder, base: base[i], ours: ours[i], theirs: theirs[i] ?? base[i], result: listing(ada, folder) }
    })
    const [contested, uncontested] = [all.slice(0, CONTESTED), all.slice(CONTESTED)]
    for (const key of ['content', 'mode'] as const)
      t.ok(
        all.some((versions) => hasChanged(key, versions)),
        `the returning device has changed a ${key}`,
      )
    t.alike(
      uncontested.filter(({ ours, result }) => !isDeepStrictEqual(ours, result)),
      [],
      'the same tree',
    )
    t.alike(
      contested.filter((versions) => lacks('owner', versions)),
      [],
      'no file is lost',
    )
    t.alike(
      contested.filter((versions) => lacks('content', versions)),
      [],
      'no content is lost',
    )
    t.alike(contested.filter(lacksMode), [], 'no mode is lost')
  })

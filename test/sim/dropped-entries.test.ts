/** A resync keeps a device's changes, even if the entries that would identify them have been dropped from the logs. */
import test from 'brittle'
import { ROOT_INO, S_IFDIR, S_IFLNK, S_IFREG } from '../../lib/tree/inode.js'
import { IS_LONG } from '../helpers/long.js'
import type { SimDevice } from './devices/device.js'
import { dump } from './devices/dump.js'
import { contentOf, FINAL_MS, numbered, put, threeDevices, type Test } from './devices/scripted.js'
import type { World } from './devices/world.js'

function append(d: SimDevice, name: string, line: string): void {
  const [ino, time] = [d.lookup(ROOT_INO, name), d.clock.now()]
  const base = d.s.replica.tree.get(ino)!.version
  const parts = { chunks: [d.chunk(line)], pieces: [{ off: 0, len: 100, chunk: 0, coff: 0 }] }
  d.submit({ type: 'content', appends: true, ino, base, cut: Infinity, size: 100, ...parts, mtime: time, ctime: time })
  d.s.replica.journal.commit()
}

function remove(d: SimDevice, name: string): void {
  const ino = d.lookup(ROOT_INO, name)
  d.submit({ type: 'unlink', parent: ROOT_INO, name: Buffer.from(name), ino, dir: false, time: d.clock.now() })
}

const isRecovered = (name: string) => name.startsWith('recovered (')

/** Lets enough time pass for absent devices to be set aside, and for the entries of the others to be dropped. */
async function passMonths(world: World, eachDay: (day: number) => void): Promise<void> {
  for (let day = 0; day < 70; day++) {
    world.warp(1)
    eachDay(day)
    await world.run(world.net.nowMs + 1000)
  }
  await world.run(world.net.nowMs + 2 * FINAL_MS)
}

/** Returns three devices. Ada and bob have just been put back to a state that cyd has long left behind. */
async function restored(t: Test, hasHashes: boolean) {
  const { world, wait, ada, bob, cyd } = await threeDevices(t, hasHashes)
  const backups = [ada, bob].map((d) => d.disk.copy())

  put(ada, 'edited', 'second version')
  remove(ada, 'removed')
  for (const name of numbered('original', 40)) put(ada, name)
  await wait(FINAL_MS)

  world.net.partition([['ada', 'bob'], ['cyd']])
  for (const [i, d] of [ada, bob].entries()) {
    d.crash(0)
    d.putBack(backups[i])
    d.boot()
  }
  await wait(3000)
  return { world, wait, ada, bob, cyd }
}

for (const hasHashes of IS_LONG ? [true, false] : [true]) {
  const hashes = hasHashes ? 'with hashes' : 'without hashes'

  test(`${hashes}, changes after a restore survive a restart, although another restored device has confirmed them`, async (t) => {
    const { world, wait, ada, bob, cyd } = await restored(t, hasHashes)
    for (const name of numbered('restored', 3)) put(ada, name)
    await wait(10_000)
    t.ok(bob.lookup(ROOT_INO, 'restored 2'), 'bob has accepted them')
    ada.leave()
    ada.boot()
    await wait(10_000)

    world.net.heal()
    await wait(3 * FINAL_MS)
    const expected = ['edited', 'kept', ...numbered('original', 40), ...numbered('restored', 3)].sort()
    for (const d of [ada, bob, cyd]) t.alike(d.names(ROOT_INO), expected, `${d.name} has both histories, and no copies`)
    t.alike(dump(ada), dump(cyd))
  })

  test(`${hashes}, two histories that have set each other aside, and dropped the entry where they part, are merged`, async (t) => {
    const { world, wait, ada, bob, cyd } = await restored(t, hasHashes)
    // Both sides set the other aside, so their entries become final.
    await passMonths(world, (day) => {
      if (day < 30) put(ada, `restored ${day}`)
      for (const d of [bob, cyd]) put(d, `diary of ${d.name}`, `day ${day}`)
    })
    const { log, journal } = ada.s.replica
    t.ok(log.head(journal.incarnation).first > 15, 'ada has dropped the first entries that she wrote after the restore')

    world.net.heal()
    await wait(4 * FINAL_MS)
    for (const d of [ada, bob, cyd]) {
      const names = d.names(ROOT_INO)
      const missing = [...numbered('original', 40), ...numbered('restored', 30)].filter((name) => !names.includes(name))
      t.alike(missing, [], `${d.name} has both histories`)
      t.is(names.filter((name) => name.startsWith('kept')).length, 1, 'an unchanged file gets no copy')
    }
  })

  test(`${hashes}, changes to the files of one history leave the files of the other alone`, async (t) => {
    const { world, wait, ada, bob, cyd } = await restored(t, hasHashes)
    for (const name of numbered('restored', 3)) put(ada, name)
    await wait(10_000)
    put(bob, 'restored 0', 'by bob')
    for (const name of ['restored 1', 'restored 2']) remove(bob, name)
    const written = contentOf(bob, 'restored 0')
    const originals = (d: SimDevice) => numbered('original', 40).map((name) => contentOf(d, name))
    const before = originals(cyd)
    await wait(10_000)

    world.net.heal()
    await wait(3 * FINAL_MS)
    for (const d of [ada, bob, cyd]) {
      t.alike(originals(d), before)
      t.is(contentOf(d, 'restored 0'), written)
    }
  })

  test(`${hashes}, a restored device keeps all changes of a history that has become the longer one`, async (t) => {
    const { world, wait, ada, bob, cyd } = await restored(t, hasHashes)
    for (const name of numbered('restored', 60)) put(ada, name)
    await wait(10_000)

    world.net.heal()
    await wait(3 * FINAL_MS)
    const expected = ['edited', 'kept', ...numbered('original', 40), ...numbered('restored', 60)].sort()
    for (const d of [ada, bob, cyd]) t.alike(d.names(ROOT_INO), expected)
  })

  test(`${hashes}, a device that was set aside keeps the files that their restored author has lost`, async (t) => {
    const { world, wait, ada, bob, cyd } = await restored(t, hasHashes)
    cyd.leave()
    await passMonths(world, (day) => {
      put(ada, `restored ${day}`)
    })

    cyd.boot()
    world.net.heal()
    await wait(4 * FINAL_MS)
    const expected = [...numbered('original', 40), ...numbered('restored', 70)]
    for (const d of [ada, bob, cyd])
      t.alike(
        expected.filter((name) => !d.lookup(ROOT_INO, name)),
        [],
      )
  })

  test(`${hashes}, files that their restored author has lost survive, even if no file reveals the fork`, async (t) => {
    const { world, wait, ada, cyd } = await restored(t, hasHashes)
    const written = numbered('original', 40).map((name) => contentOf(cyd, name))
    cyd.leave()
    await passMonths(world, (day) => {
      for (const hour of [1, 2, 3]) put(ada, 'diary', `${day} ${hour}`)
    })

    cyd.boot()
    world.net.heal()
    await wait(4 * FINAL_MS)
    const dir = hasHashes ? ROOT_INO : ada.lookup(ROOT_INO, ada.names(ROOT_INO).find(isRecovered) ?? 'recovered')
    t.alike(
      numbered('original', 40).map((name) => dir && contentOf(ada, name, dir)),
      written,
    )
    t.alike(dump(ada), dump(cyd))
  })

  for (const isShared of [true, false]) {
    const folder = isShared ? 'a recent folder' : 'a folder that both sides have made'
    test(`${hashes}, a write-ahead log in ${folder} stays with its own database`, async (t) => {
      const { world, wait, ada, cyd } = await threeDevices(t, hasHashes)
      const app = (d: SimDevice) => d.lookup(ROOT_INO, 'app')
      const install = (d: SimDevice) => {
        const attributes = { mode: S_IFDIR | 0o755, uid: 1, gid: 1, rdev: 0, time: d.clock.now() }
        d.submit({ type: 'create', parent: ROOT_INO, name: Buffer.from('app'), ino: d.newIno(), ...attributes })
        put(d, 'a.db', `made by ${d.name}`, app(d))
      }
      if (isShared) install(ada)
      await wait(3000)
      world.net.partition([['ada', 'bob'], ['cyd']])
      if (!isShared) [ada, cyd].forEach(install)
      for (const name of ['a.db', 'a.db-wal']) put(cyd, name, `${name} of cyd`, app(cyd))
      await wait(10_000)
      cyd.leave()
      await passMonths(world, (day) => put(ada, 'a.db', `day ${day}`, app(ada)))

      cyd.boot()
      world.net.heal()
      await wait(2 * FINAL_MS)
      const names = ada.names(app(ada)).map((name) => name.replace(/\(conflict.*\)/, 'copy'))
      t.alike(names, ['a copy.db', 'a copy.db-wal', 'a.db'])
    })
  }

  test(`${hashes}, a device that was only away brings back nothing that others have changed`, async (t) => {
    const { world, wait, ada, cyd } = await threeDevices(t, hasHashes)
    for (const name of ['newest', 'draft', 'temporary']) put(ada, name)
    await wait(3000)
    world.net.partition([['ada', 'bob'], ['cyd']])
    put(cyd, 'edited', 'by cyd')
    for (const name of ['removed', 'newest']) remove(cyd, name)
    const written = contentOf(cyd, 'edited')
    await wait(10_000)
    cyd.leave()
    remove(ada, 'temporary')
    await passMonths(world, (day) => {
      put(ada, 'draft', `day ${day}`)
    })

    cyd.boot()
    world.net.heal()
    await wait(2 * FINAL_MS)
    t.is(cyd.notices.filter((text) => text.includes('downloading the drive metadata')).length, 1, 'cyd has resynced')
    const names = ada.names(ROOT_INO)
    t.alike(
      names.filter((name) => !isRecovered(name)),
      ['draft', 'edited', 'kept'],
    )
    t.alike(
      names.filter(isRecovered).map((name) => ada.names(ada.lookup(ROOT_INO, name))),
      hasHashes ? [] : [['draft', 'temporary']],
      'versions that may be the last copy are kept apart',
    )
    t.is(contentOf(ada, 'edited'), written)
  })
}

test('a file that is kept apart keeps its path and the permissions of its folder', async (t) => {
  const { world, wait, ada, cyd } = await threeDevices(t, false)
  const [ino, attributes] = [ada.newIno(), { mode: S_IFDIR | 0o700, uid: 7, gid: 1, rdev: 0, time: ada.clock.now() }]
  ada.submit({ type: 'create', parent: ROOT_INO, name: Buffer.from('private'), ino, ...attributes })
  put(ada, 'diary', 'first', ino)
  const written = contentOf(ada, 'diary', ino)
  await wait(10_000)
  cyd.leave()
  await passMonths(world, (day) => put(ada, 'diary', `day ${day}`, ino))

  cyd.boot()
  await wait(2 * FINAL_MS)
  const top = ada.lookup(ROOT_INO, ada.names(ROOT_INO).find(isRecovered)!)
  const folder = ada.s.replica.tree.get(ada.lookup(top, 'private'))!
  t.alike([folder.mode, folder.uid, contentOf(ada, 'diary', folder.ino)], [attributes.mode, 7, written])
  t.alike(ada.names(ino), ['diary'])
})

test('without hashes, the newest folders and empty files keep the attributes set by a returning device', async (t) => {
  const { world, wait, ada, cyd } = await threeDevices(t, false)
  const modes = { folder: S_IFDIR | 0o755, empty: S_IFREG | 0o644 }
  const made = { parent: ROOT_INO, uid: 1, gid: 1, rdev: 0, time: ada.clock.now() }
  for (const [name, mode] of Object.entries(modes))
    ada.submit({ type: 'create', ...made, name: Buffer.from(name), ino: ada.newIno(), mode })
  await wait(3000)
  world.net.partition([['ada', 'bob'], ['cyd']])
  const tag = { name: Buffer.from('user.tag'), value: Buffer.from('cyd'), ctime: cyd.clock.now() }
  for (const name of Object.keys(modes)) cyd.submit({ type: 'xattr', ino: cyd.lookup(ROOT_INO, name), ...tag })
  await wait(10_000)
  cyd.leave()
  await passMonths(world, (day) => put(ada, 'diary', `day ${day}`))

  cyd.boot()
  world.net.heal()
  await wait(2 * FINAL_MS)
  const { tree } = ada.s.replica
  for (const name of Object.keys(modes))
    t.is(String(tree.getXattr(tree.get(ada.lookup(ROOT_INO, name))!, tag.name)), 'cyd')
})

test('names without content survive when a device that was on its own has dropped their entries', async (t) => {
  const { world, wait, ada, bob, cyd } = await threeDevices(t)
  world.net.partition([['ada', 'bob'], ['cyd']])
  const made = { parent: ROOT_INO, uid: 1, gid: 1, rdev: 0, time: cyd.clock.now() }
  cyd.submit({ type: 'create', ...made, name: Buffer.from('empty file'), ino: cyd.newIno(), mode: S_IFREG | 0o644 })
  cyd.submit({ type: 'create', ...made, name: Buffer.from('empty folder'), ino: cyd.newIno(), mode: S_IFDIR | 0o755 })
  const link = { name: Buffer.from('link'), target: Buffer.from('kept'), mode: S_IFLNK | 0o777 }
  cyd.submit({ type: 'create', ...made, ...link, ino: cyd.newIno() })
  const from = { parent: ROOT_INO, name: Buffer.from('edited'), ino: cyd.lookup(ROOT_INO, 'edited') }
  const to = { newParent: ROOT_INO, newName: Buffer.from('renamed'), over: 0, exchange: false }
  t.is(cyd.submit({ type: 'rename', ...from, ...to, time: made.time }), '')
  remove(ada, 'removed')
  await passMonths(world, (day) => {
    for (const d of [ada, bob, cyd]) put(d, `diary of ${d.name}`, `day ${day}`)
  })
  const { log, journal } = cyd.s.replica
  t.ok(log.head(journal.incarnation).first > 15, 'cyd has dropped the entries')

  world.net.heal()
  await wait(2 * FINAL_MS)
  const diaries = ['diary of ada', 'diary of bob', 'diary of cyd']
  for (const d of [ada, cyd])
    t.alike(d.names(ROOT_INO), [...diaries, 'empty file', 'empty folder', 'kept', 'link', 'renamed'])
})

test('attributes survive when a device that was on its own has dropped their entries', async (t) => {
  const { world, wait, ada, bob, cyd } = await threeDevices(t)
  const kept = (d: SimDevice) => ({ ino: d.lookup(ROOT_INO, 'kept'), ctime: d.clock.now() })
  const tag = (d: SimDevice, name: string, value?: string) =>
    d.submit({ type: 'xattr', ...kept(d), name: Buffer.from(`user.${name}`), value: value ? Buffer.from(value) : null })
  for (const name of ['ours', 'theirs', 'removed']) tag(cyd, name, 'shared')
  cyd.submit({ type: 'setattr', ...kept(cyd), uid: 2 })
  await wait(3000)
  world.net.partition([['ada', 'bob'], ['cyd']])
  for (const name of ['ours', 'added']) tag(cyd, name, 'cyd')
  tag(cyd, 'removed')
  cyd.submit({ type: 'setattr', ...kept(cyd), mode: 0o600 })
  tag(ada, 'theirs', 'ada')
  ada.submit({ type: 'setattr', ...kept(ada), uid: 3 })
  await passMonths(world, (day) => {
    for (const d of [ada, bob, cyd]) put(d, `diary of ${d.name}`, `day ${day}`)
  })
  const { log, journal } = cyd.s.replica
  t.ok(log.head(journal.incarnation).first > 15, 'cyd has dropped the entries')
  cyd.crash(0)
  cyd.boot()

  world.net.heal()
  await wait(2 * FINAL_MS)
  for (const d of [ada, cyd]) {
    const { tree } = d.s.replica
    const inode = tree.get(kept(d).ino)!
    const tags = tree.xattrNames(inode).map((name) => `${String(name)}=${String(tree.getXattr(inode, name))}`)
    t.alike(tags.sort(), ['user.added=cyd', 'user.ours=cyd', 'user.theirs=ada'])
    t.alike([inode.mode & 0o777, inode.uid], [0o600, 3])
  }
})

test('a file keeps its dropped changes, even if the remaining entries only append to it', async (t) => {
  const { world, wait, ada, bob, cyd } = await threeDevices(t)
  world.net.partition([['ada', 'bob'], ['cyd']])
  put(cyd, 'edited', 'by cyd')
  append(cyd, 'kept', 'first line')
  await passMonths(world, (day) => {
    for (const d of [ada, bob, cyd]) put(d, `diary of ${d.name}`, `day ${day}`)
  })
  const { log, journal } = cyd.s.replica
  t.ok(log.head(journal.incarnation).first > 15, 'cyd has dropped the entries')
  for (const name of ['edited', 'kept']) append(cyd, name, 'last line')
  const written = ['edited', 'kept'].map((name) => contentOf(cyd, name))

  world.net.heal()
  await wait(2 * FINAL_MS)
  const contents = ada.names(ROOT_INO).map((name) => contentOf(ada, name))
  for (const content of written) t.ok(contents.includes(content))
})

test('a file keeps its dropped lines, even if an earlier log still has its first one', async (t) => {
  const { world, wait, ada, bob, cyd } = await threeDevices(t)
  world.net.partition([['ada', 'bob'], ['cyd']])
  const { journal, localLog } = cyd.s.replica
  const { rolloverAt } = journal
  journal.rolloverAt = 0
  append(cyd, 'kept', 'first line')
  await world.run(world.net.nowMs + 1000, () => localLog.lineage.length > 1)
  journal.rolloverAt = rolloverAt
  append(cyd, 'kept', 'second line')
  await passMonths(world, (day) => {
    for (const d of [ada, bob, cyd]) put(d, `diary of ${d.name}`, `day ${day}`)
  })
  t.ok(localLog.lineage.length > 1 && cyd.s.replica.log.head(journal.incarnation).first > 15, 'cyd has dropped it')
  const written = contentOf(cyd, 'kept')

  world.net.heal()
  await wait(2 * FINAL_MS)
  t.ok(ada.names(ROOT_INO).some((name) => contentOf(ada, name) === written))
})

for (const isGiverOn of [true, false]) {
  const giver = isGiverOn ? 'with' : 'without'
  test(`a newcomer that has no entry of a forked log syncs with its author, ${giver} the other devices`, async (t) => {
    const { world, wait, ada, bob, cyd } = await threeDevices(t)
    const backup = ada.disk.copy()
    for (const name of numbered('original', 5)) put(ada, name)
    await wait(3 * FINAL_MS)
    const incarnation = ada.s.replica.log.incarnationId(ada.s.replica.journal.incarnation)
    ada.crash(0)
    await wait(FINAL_MS)
    const dan = world.add('dan')
    dan.boot()
    await wait(10_000)
    const head = dan.s.replica.log.head(dan.s.replica.log.find(incarnation))
    t.is(head.first, head.seq + 1, 'dan has only the hash of the last entry')

    world.net.partition([['ada'], ['bob', 'cyd', 'dan']])
    ada.putBack(backup)
    ada.boot()
    await wait(3000)
    for (const name of numbered('restored', 20)) put(ada, name)
    world.net.partition([
      ['ada', 'dan'],
      ['bob', 'cyd'],
    ])
    await wait(5000)
    if (isGiverOn) world.net.heal()
    await wait(2 * FINAL_MS)
    const expected = ['edited', 'kept', 'removed', ...numbered('original', 5), ...numbered('restored', 20)].sort()
    for (const d of [ada, dan]) t.alike(d.names(ROOT_INO), expected, `${d.name} has both histories`)
    world.net.heal()
    await wait(2 * FINAL_MS)
    for (const d of [bob, cyd, dan]) t.alike(dump(d), dump(ada))
  })
}

/** While a device restored from a backup fetches the missing part of its own log, programs wait and get no errors. */
import test from 'brittle'
import { join } from 'node:path'
import { Drive } from '../../lib/drive.js'
import { get } from '../helpers/saving.js'
import { scratchDir } from '../helpers/scratch.js'
import { random } from '../helpers/tree.js'
import { until } from '../helpers/until.js'

test('a sync of a small write waits until entries are made again', async (t) => {
  const drive = await Drive.create(join(scratchDir(t), 'store'))
  t.teardown(() => drive.close(), { order: -1, force: true })
  const file = await drive.open('/log', 'w')
  await file.sync()
  drive.share()
  drive.replica.localLog.hold()
  await file.write(0, Buffer.from('line\n'))
  let isOver = false
  const synced = file.sync().then(() => {
    isOver = true
  })
  await new Promise((resolve) => setTimeout(resolve, 50))
  t.absent(isOver)
  drive.replica.localLog.resume()
  await synced
  await file.close()
  t.is(drive.files.dirtyBytes, 0)
})

test('what is written to a file that was just made is in it when the device goes on as a new incarnation', async (t) => {
  const drive = await Drive.create(join(scratchDir(t), 'store'))
  t.teardown(() => drive.close(), { order: -1, force: true })
  drive.share()
  await drive.sync()
  const file = await drive.open('/new', 'w')
  await file.write(0, Buffer.from('before '))
  drive.replica.localLog.hold()
  const written = file.write(7, Buffer.from('and after'))
  const synced = file.sync()
  drive.replica.localLog.renew()
  await Promise.all([written, synced])
  await file.write(16, Buffer.from(', too'))
  await file.close()
  await drive.sync()
  const read = await drive.open('/new')
  t.is((await read.read(0, 100)).toString(), 'before and after, too')
  await read.close()
})

// A stand-in that a program changes is linked in the same way as a file from O_TMPFILE.
for (const origin of ['created', 'linked'])
  for (const end of ['resume', 'renew'] as const)
    test(`a file that was ${origin} just before the hold keeps all writes: ${end}`, async (t) => {
      const drive = await Drive.create(join(scratchDir(t), 'store'))
      t.teardown(() => drive.close(), { order: -1, force: true })
      drive.share()
      const { files, posix, replica } = drive
      for (let variant = 0; variant < 8; variant++) {
        const [appends, isFlushed, receives] = [1, 2, 4].map((bit) => (variant & bit) !== 0)
        await drive.sync()
        const path = `/${variant}`
        const handle = await (origin === 'linked' ? drive.createUnnamed(path) : drive.open(path, 'w'))
        const file = files.find((await handle.stat()).ino)!
        const add = (at: number, line: string) =>
          appends ? files.append(file.inode, Buffer.from(line)) : handle.write(at, Buffer.from(line))
        await add(0, 'one\n')
        await files.flushSmall(file, Infinity)
        if (origin === 'linked') await posix.link(file.inode.ino, 1, Buffer.from(path.slice(1)))
        replica.localLog.hold()
        // The reply waits, because a crash would take the file.
        const added = add(4, 'two\n')
        const flushed = isFlushed && files.flushSmall(file, Infinity)
        await until('the flush waits or is done', () => !isFlushed || !file.isDirty || drive.engine.waiting > 0)
        if (receives) drive.engine.receive([], 0)
        replica.localLog[end]()
        await Promise.all([added, flushed])
        await add(8, 'end\n')
        await handle.close()
        await drive.sync()
        t.is(await get(drive, path), 'one\ntwo\nend\n', JSON.stringify({ appends, isFlushed, receives }))
      }
      t.alike((await drive.fsck()).problems, [])
    })

test('changes to a file that stands in for another wait, too', async (t) => {
  const drive = await Drive.create(join(scratchDir(t), 'store'))
  t.teardown(() => drive.close(), { order: -1, force: true })
  for (const name of ['/a', '/b', '/c', '/d', '/e']) await (await drive.open(name, 'w')).close()
  drive.share()
  await drive.sync()
  // Pretend that other devices have replaced each file and then gone offline.
  const standIns = drive.posix.standIns.to
  standIns.isShown = () => true
  standIns.adopt = () => {
    if (drive.journal.isHeld) throw new Error('not at this moment')
  }
  drive.replica.localLog.hold()
  let done = 0
  const changes = [
    drive.open('/a', 'r+').then((file) => file.close()),
    drive.rm('/b'),
    drive.rename('/c', '/f'),
    drive.link('/d', '/g'),
    drive.chmod('/e', 0o600),
  ]
  for (const change of changes)
    change.then(
      () => done++,
      () => {},
    )
  await new Promise((resolve) => setTimeout(resolve, 50))
  t.is(done, 0)
  drive.replica.localLog.resume()
  await Promise.all(changes)
  const names = ['a', 'b', 'c', 'd', 'e', 'f', 'g']
  const there = await Promise.all(
    names.map((name) =>
      drive.stat(`/${name}`).then(
        () => true,
        () => false,
      ),
    ),
  )
  t.alike(
    names.filter((_, i) => there[i]),
    ['a', 'd', 'e', 'f', 'g'],
  )
})

test('no line is lost that programs append while the log is held and goes on, also to files that were made just then', async (t) => {
  for (const seed of [1, 2, 3, 4, 5, 6]) {
    const next = random(seed)
    const pause = (mostMs: number) => new Promise((resolve) => setTimeout(resolve, next() * mostMs))
    const drive = await Drive.create(join(scratchDir(t), 'store'))
    t.teardown(() => drive.close(), { order: -1, force: true })
    drive.share()
    await drive.sync()
    const { localLog } = drive.replica
    const written: string[] = []
    let isOver = false
    const program = async (name: string) => {
      for (let n = 0; n < 40; n++) {
        await pause(6)
        const path = ['/log', '/notes', '/jobs'][Math.floor(next() * 3)]
        if (next() < 0.1)
          await drive.rename(path, `${path}.${name}${n}`).catch(() => {
            /* the file does not exist yet */
          })
        const file = await drive.open(path, 'a')
        await drive.files.append(drive.files.find((await file.stat()).ino)!.inode, Buffer.from(`${name} ${n}\n`))
        if (next() < 0.6) {
          await file.sync()
          written.push(`${name} ${n}`)
        }
        await file.close()
      }
    }
    const holding = (async () => {
      while (!isOver) {
        await pause(30)
        localLog.hold()
        await pause(30)
        if (next() < 0.6) localLog.renew()
        else localLog.resume()
      }
    })()
    await Promise.all(['a', 'b'].map(program))
    isOver = true
    await holding
    await drive.sync()
    const found: string[] = []
    for await (const { name } of drive.opendir('/')) {
      const file = await drive.open(Buffer.concat([Buffer.from('/'), name]))
      found.push(...(await file.read(0, 10_000)).toString().split('\n').slice(0, -1))
      await file.close()
    }
    t.is(new Set(found).size, found.length, 'no line is there twice')
    t.alike(
      written.filter((line) => !found.includes(line)),
      [],
      `seed ${seed}`,
    )
  }
})

test('a store is closed though its log stays held, or is held once more meanwhile, with what was written', async (t) => {
  const dir = join(scratchDir(t), 'store')
  const drive = await Drive.create(dir)
  drive.share()
  const file = await drive.open('/log', 'w')
  await file.sync()
  drive.replica.localLog.hold()
  await file.write(0, Buffer.from('line\n'))
  await file.close()
  const { end } = drive.replica.localLog
  drive.replica.localLog.end = function (isDirty) {
    end.call(this, isDirty)
    this.hold()
  }
  await drive.close()
  const again = await Drive.open(dir)
  t.teardown(() => again.close(), { order: -1, force: true })
  const read = await again.open('/log')
  t.is((await read.read(0, 100)).toString(), 'line\n')
  await read.close()
})

test('what others have of one log says nothing of the next one', async (t) => {
  const drive = await Drive.create(join(scratchDir(t), 'store'))
  t.teardown(() => drive.close(), { order: -1, force: true })
  drive.share()
  const { replica, journal, log } = drive
  const first = log.incarnationId(journal.incarnation)
  replica.confirm(first, 40)
  const second = replica.localLog.renew()
  while (replica.forks.sharedUpTo(first) < 40) await new Promise((resolve) => setTimeout(resolve, 100))
  replica.confirm(second, 2)
  while (replica.forks.sharedUpTo(second) === 0) await new Promise((resolve) => setTimeout(resolve, 100))
  t.is(replica.forks.sharedUpTo(second), 2)
})

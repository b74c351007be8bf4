/** Merging stays correct, and its work stays proportional to the changes, beyond the sizes of its caches and slices. */
import test from 'brittle'
import { join } from 'node:path'
import { turnKnobs } from '../../lib/knobs.js'
import { CausalEngine } from '../../lib/order/causal/engine.js'
import { Database } from '../../lib/store/index/database.js'
import { TestDevice } from '../helpers/device.js'
import { exactly, setKnobs } from '../helpers/knobs.js'
import { LinkedDrive } from '../helpers/linked-drive.js'
import { compareAll, exchangeAll } from '../helpers/merging.js'
import { scratchDir } from '../helpers/scratch.js'

/** Both rename one file. The desktop then imports folders, and receives the laptop's entries one at a time. */
function renameAndImport(): void {
  const [laptop, desktop] = [new TestDevice(1, 1000), new TestDevice(2, 5000)]
  try {
    const notes = laptop.mkdir('notes')
    laptop.make('draft', undefined, notes)
    const top = laptop.mkdir('import')
    exchangeAll([laptop, desktop])
    laptop.mkdir('mail')
    laptop.commit()
    laptop.rename('draft', 'named-on-laptop', notes)
    desktop.rename('draft', 'named-on-desktop', notes)
    for (let i = 0; i < 10; i++) {
      desktop.commit()
      desktop.mkdir(`${i}`, top)
    }
    while (desktop.pull(laptop, 1) > 0);
    laptop.pull(desktop)
    compareAll([laptop, desktop])
  } finally {
    for (const device of [laptop, desktop]) device.close()
  }
}

test('trees converge wherever the notes of what entries touch overflow', async (t) => {
  for (let size = 1; size <= 60; size++) {
    const restore = turnKnobs(exactly({ 'footprints.MAX_NOTED': size }))
    await t.execution(renameAndImport, `room for ${size} notes`).finally(restore)
  }
})

test('after a restart, a conflict with thousands of writes reads each of their entries once', (t) => {
  let reads = 0
  const busy = new TestDevice(1, 1000, true, (host) => {
    const prepare = host.db.sql.prepare.bind(host.db.sql)
    host.db.sql.prepare = ((text: string) => {
      const statement = prepare(text)
      const get = statement.get.bind(statement)
      if (text.startsWith('SELECT undo')) statement.get = (...args) => (reads++, get(...args))
      return statement
    }) as typeof prepare
    return new CausalEngine(host)
  })
  const away = new TestDevice(2, 9000)
  t.teardown(() => [busy, away].forEach((device) => device.close()))
  const file = busy.make('database')
  busy.write(file, 1)
  exchangeAll([busy, away])
  for (let i = 1; i <= 2000; i++) {
    busy.write(file, i + 1, (i % 20) * 100)
    if (i % 500 === 0) busy.commit()
  }
  busy.engine.reload()
  away.write(file, 9999)
  exchangeAll([busy, away])
  compareAll([busy, away])
  t.is(busy.names().length, 2, 'there is a conflict copy')
  t.ok(reads > 0 && reads <= 5, `the undo records of five entries were read ${reads} times`)
})

test('writes to a file with a conflict copy do not read all of its extents each', (t) => {
  const [one, other] = [new TestDevice(1, 1000), new TestDevice(2, 9000)]
  t.teardown(() => [one, other].forEach((device) => device.close()))
  one.write(one.make('image'), 1, 0, 4000)
  exchangeAll([one, other])
  for (const device of [one, other]) {
    for (let i = 0; i < 300; i++) device.write(device.child('image'), device.inc * 1000 + i, i * 10, 5)
  }
  const { rows } = one.t
  const extentsBetween = rows.extentsBetween.bind(rows)
  let read = 0
  rows.extentsBetween = (...args) => {
    const extents = extentsBetween(...args)
    read += extents.length
    return extents
  }
  exchangeAll([one, other])
  compareAll([one, other])
  t.ok(read < 3000, `${read} extents were read`)
})

test('late entries do not reapply the later ones for each of their slices', async (t) => {
  setKnobs(t, { 'inbox.MIN_SLICE_OPS': 10, 'inbox.MAX_SLICE_OPS': 10 })
  const count = 400
  const early = await LinkedDrive.create(t)
  const late = await early.join(t)
  await late.write('/hello', Buffer.from('hello'))
  await early.hears(late)
  for (const { drive } of [early, late]) await drive.sync()
  for (const device of [early, late]) await device.disconnect()
  for (const { drive } of [early, late]) {
    for (let i = 0; i < count; i++) {
      await drive.mkdir(`/${i}`)
      if (i % 10 === 9) drive.journal.commit()
    }
  }
  await early.connect()
  await late.connect(early)
  await late.hears(early)
  const { redone } = late.drive.engine
  t.ok(redone >= count / 2 && redone <= 4 * count, `${redone} ops were reapplied`)
})

test('the names of an inode are found without a scan, also in a store of an older version', (t) => {
  const path = join(scratchDir(t), 'index.db')
  const older = Database.create(path)
  older.sql.exec('DROP INDEX dentry_ino')
  older.close()
  const db = Database.open(path)
  t.teardown(() => db.close(), { order: -1 })
  for (const where of ['parent=1 AND ino=2', 'ino=2']) {
    const [{ detail }] = db.sql
      .prepare(`EXPLAIN QUERY PLAN SELECT parent,key,name,op FROM dentry WHERE ${where} ORDER BY key LIMIT 1`)
      .all() as { detail: string }[]
    t.ok(/^SEARCH .* dentry_ino \(ino=\?/.test(detail), detail)
  }
})

test('late entries need no notes, so that two large imports merge without reapplying one', (t) => {
  t.teardown(turnKnobs(exactly({ 'footprints.MAX_NOTED': 600 })))
  const devices = [new TestDevice(1, 1000), new TestDevice(2, 9000)]
  t.teardown(() => devices.forEach((device) => device.close()))
  for (const device of devices) {
    for (let i = 1; i <= 240; i++) {
      device.make(`${device.inc}-${i}`)
      if (i % 10 === 0) device.commit()
    }
  }
  while (devices[1].pull(devices[0], 1) > 0);
  t.is(devices[1].engine.redone, 0)
  exchangeAll(devices)
  compareAll(devices)
})

test('after a restart, a conflict reapplies only the ops on that file, even within an entry', (t) => {
  const devices = [new TestDevice(1, 1000), new TestDevice(2, 9000)]
  t.teardown(() => devices.forEach((device) => device.close()))
  const [desk, laptop] = devices
  const notes = desk.make('notes')
  exchangeAll(devices)
  desk.write(notes, 1)
  desk.make('unrelated')
  laptop.clockMs = 20_000
  for (let i = 1; i <= 300; i++) {
    laptop.write(laptop.make(`file-${i}`), 3)
    if (i === 5) laptop.write(notes, 2)
    if (i % 10 === 0) laptop.commit()
  }
  laptop.engine.reload()
  laptop.pull(desk)
  t.is(laptop.engine.redone, 1)
  exchangeAll(devices)
  compareAll(devices)
})

/** A device that was set aside resyncs after merging has moved files, on the other devices or on itself. */
import test from 'brittle'
import { readFile, writeFile } from '../../lib/client/index.js'
import type { Drive } from '../../lib/drive.js'
import { Household } from '../helpers/household.js'
import { namesIn } from '../helpers/http.js'
import { write } from '../helpers/storing.js'
import { until } from '../helpers/until.js'
import { sleep } from '../helpers/run.js'

async function save(drive: Drive, files: Record<string, string>): Promise<void> {
  for (const [name, text] of Object.entries(files)) await write(drive, name, Buffer.from(text))
  await drive.sync()
}

async function append(drive: Drive, name: string, line: string): Promise<void> {
  const file = await drive.open(name, 'a')
  await file.write(0, Buffer.from(line))
  await file.sync()
  await file.close()
}

/** Hands over the entries that `from` has made and `to` lacks, with no connection between the two. */
async function relay(from: Drive, to: Drive): Promise<void> {
  from.journal.commit()
  const inc = from.journal.incarnation
  const log = { incarnation: from.log.incarnationId(inc), device: from.device.publicKey }
  const next = (to.engine.has().get(to.log.find(log.incarnation)) ?? 0) + 1
  await to.inbox.deliver(log, next, from.log.stored(inc, next, 1 << 20))
}

/** Waits until the desk has the laptop's changes with their content. Until then it may show former versions. */
async function arrive(laptop: Drive, desk: Drive): Promise<void> {
  await writeFile(laptop, '/returned', 'yes')
  await laptop.waitPlaced()
  await until('the desk has the changes', () => readFile(desk, '/returned'))
  for (const name of await namesIn({ drive: desk })) {
    await until(`the desk shows the new ${name}`, async () => !desk.former.isShown((await desk.stat(name)).ino))
  }
}

test('a database that others have moved keeps its journal, and the returning version goes beside it', async (t) => {
  const household = new Household(t)
  const [desk, laptop] = [await household.add('desk'), await household.add('laptop')]
  await save(laptop.drive, { 'a.db': 'SQLite format 3\0', 'a.db-wal': 'first commit' })
  await laptop.drive.waitPlaced()
  const id = await household.leave(laptop)
  for (const suffix of ['', '-wal']) await desk.drive.rename(`/a.db${suffix}`, `/b.db${suffix}`)
  await household.setAside(desk, id)
  await household.leave(desk)
  await household.comeBack(laptop)
  await save(laptop.drive, { 'a.db': 'both commits' })
  await laptop.drive.rm('/a.db-wal')
  await household.leave(laptop)
  await household.comeBack(desk)
  await household.comeBack(laptop, { resyncs: true })
  await arrive(laptop.drive, desk.drive)
  const [copy, ...rest] = await namesIn(desk)
  t.alike(rest, ['b.db', 'b.db-wal', 'returned'])
  t.is(String(await readFile(desk.drive, copy)), 'both commits')
})

test('half a transaction keeps its journal if the others have begun one, or have moved the database', async (t) => {
  const household = new Household(t)
  const [desk, laptop] = [await household.add('desk'), await household.add('laptop')]
  await save(laptop.drive, { 'a.db': 'base', 'b.db': 'base' })
  await laptop.drive.waitPlaced()
  const id = await household.leave(laptop)
  await (await desk.drive.open('/a.db-journal', 'wx')).close()
  await desk.drive.rename('/b.db', '/moved.db')
  await household.setAside(desk, id)
  await household.leave(desk)
  await household.comeBack(laptop)
  await save(laptop.drive, { 'a.db-journal': 'undo', 'a.db': 'half', 'b.db-journal': 'undo', 'b.db': 'half' })
  await household.leave(laptop)
  await household.comeBack(desk)
  await household.comeBack(laptop, { resyncs: true })
  const textOf = (name: string) => readFile(laptop.drive, name).then(String, () => 'missing')
  const journals: string[] = []
  for (const name of await namesIn(laptop))
    if ((await textOf(name)) === 'half') journals.push(await textOf(`${name}-journal`))
  t.alike(journals, ['undo', 'undo'])
})

test('a version of the others that won a merge on the returning device is not copied', async (t) => {
  const household = new Household(t)
  const [desk, laptop] = [await household.add('desk'), await household.add('laptop')]
  await save(desk.drive, { 'a.db': 'base' })
  await desk.drive.waitPlaced()
  const id = await household.leave(laptop)
  await household.setAside(desk, id)
  await household.leave(desk)
  await household.comeBack(laptop)
  await save(laptop.drive, { 'a.db': 'laptop' })
  await household.leave(laptop)
  await household.comeBack(desk)
  await save(desk.drive, { 'a.db': 'half written' })
  laptop.peers = []
  await laptop.start()
  await relay(desk.drive, laptop.drive)
  t.is((await laptop.drive.conflicts()).length, 1, 'the laptop has merged')
  await laptop.stop()
  await save(desk.drive, { 'a.db': 'desk' })
  await household.comeBack(laptop, { resyncs: true })
  await arrive(laptop.drive, desk.drive)
  const sizes = await Promise.all((await namesIn(desk)).map(async (name) => (await desk.drive.stat(name)).size))
  t.alike(
    sizes,
    ['laptop', 'desk', 'yes'].map(({ length }) => length),
  )
})

test('a merge on the returning device loses no text, line or journal', async (t) => {
  const household = new Household(t)
  const [desk, laptop] = [await household.add('desk'), await household.add('laptop')]
  await save(desk.drive, { 'a.db': 'base', 'b.db': 'base', 'c.db': 'base', memo: 'base\n', notes: 'base' })
  await desk.drive.waitPlaced()
  const id = await household.leave(laptop)
  await save(desk.drive, { 'a.db': 'desk', 'b.db-wal': 'desk', 'c.db': 'desk', 'c.db-wal': 'desk', notes: 'desk' })
  await household.setAside(desk, id)
  await household.leave(desk)
  await household.comeBack(laptop)
  await save(laptop.drive, { 'a.db-journal': 'laptop journal', 'a.db': 'laptop', notes: 'laptop' })
  await save(laptop.drive, { 'b.db': 'laptop', 'c.db': 'laptop', memo: 'laptop\n' })
  await append(laptop.drive, 'log', 'laptop\n')
  await household.leave(laptop)
  await household.comeBack(desk)
  await append(desk.drive, 'memo', 'line\n')
  await save(desk.drive, { memo: 'desk\n' })
  await append(desk.drive, 'log', 'desk\n')
  await desk.drive.sync()

  // Deliver the entries as if through a third device that does not yet know that the laptop is set aside.
  laptop.peers = []
  await laptop.start()
  await relay(desk.drive, laptop.drive)
  t.ok((await laptop.drive.conflicts()).length > 0, 'the laptop has merged')
  t.is(String(await readFile(laptop.drive, '/notes')), 'laptop')
  await laptop.drive.rm('/notes')
  await save(laptop.drive, { next: 'next\n' })
  await laptop.drive.rename('/next', '/memo')
  await laptop.stop()
  await household.comeBack(laptop, { resyncs: true })
  await arrive(laptop.drive, desk.drive)

  const files: Record<string, string> = {}
  for (const name of await namesIn(desk)) {
    const text = String(await readFile(desk.drive, name))
    // The laptop lacked this text. If it showed the former version instead, replacing that has made a conflict copy.
    if (name.startsWith('memo (conflict') && text === 'desk\n') continue
    files[name.replace(/\(conflict, .*\)/, 'COPY')] = text
  }
  const { memo, 'memo COPY': copy, ...rest } = files
  t.is(memo, 'next\n')
  t.ok(copy?.startsWith('laptop\n'), 'the text that lost the merge is kept')
  t.ok(
    (await desk.drive.conflicts()).some(({ aside }) => String(aside.path).startsWith('/memo')),
    'and listed',
  )
  t.alike(rest, {
    'a.db': 'desk',
    'a COPY.db': 'laptop',
    'a COPY.db-journal': 'laptop journal',
    notes: 'desk',
    returned: 'yes',
    'b.db': 'base',
    'b.db-wal': 'desk',
    'b COPY.db': 'laptop',
    'c.db': 'desk',
    'c.db-wal': 'desk',
    'c COPY.db': 'laptop',
    log: 'desk\nlaptop\n',
  })
})

test('a copy omits lines that their writer has removed before their content arrived', async (t) => {
  const household = new Household(t)
  const [desk, laptop] = [await household.add('desk'), await household.add('laptop')]
  await save(desk.drive, { memo: 'base\n' })
  await desk.drive.waitPlaced()
  const id = await household.leave(laptop)
  await household.setAside(desk, id)
  await household.leave(desk)
  await household.comeBack(laptop)
  await save(laptop.drive, { memo: 'laptop\n' })
  await household.leave(laptop)
  await household.comeBack(desk)
  await append(desk.drive, 'memo', 'line\n')
  await save(desk.drive, { memo: 'desk\n' })
  laptop.peers = []
  await laptop.start()
  await relay(desk.drive, laptop.drive)
  await laptop.stop()
  await until("the desk's changes are final", () => desk.drive.engine.unsettled(0) === undefined)
  await desk.drive.gc(undefined, { keepHistory: false })
  await household.comeBack(laptop, { resyncs: true })
  await arrive(laptop.drive, desk.drive)
  const texts = await Promise.all((await namesIn(desk)).map(async (name) => String(await readFile(desk.drive, name))))
  t.alike(texts, ['desk\n', 'laptop\n', 'yes'])
})

for (const isFinal of [false, true]) {
  test(`versions that only the returning device had go to the trash${isFinal ? ', also from its final history' : ''}`, async (t) => {
    const household = new Household(t)
    const [desk, laptop] = [await household.add('desk'), await household.add('laptop')]
    // The side with more devices does not resync.
    const third = await household.add('third')
    await desk.drive.setConfig('retention', '90d')
    await save(desk.drive, { 'doc.txt': 'shared' })
    await desk.drive.waitPlaced()
    await household.setAside(desk, await household.leave(laptop))
    await desk.drive.waitPlaced()
    const others = [await household.leave(third), await household.leave(desk)]
    await household.comeBack(laptop)
    await laptop.drive.mkdir('/private', { mode: 0o700 })
    await save(laptop.drive, { 'doc.txt': 'good', 'private/notes': 'notes' })
    await append(laptop.drive, 'log', 'one\n')
    await sleep(700)
    await append(laptop.drive, 'log', 'two\n')
    await save(laptop.drive, { 'doc.txt': 'ruined' })
    await laptop.drive.rm('/private', { recursive: true })
    const { ino } = await laptop.drive.stat('/doc.txt')
    for (const id of isFinal ? others : []) await household.setAside(laptop, id)
    if (isFinal)
      await until('the changes are final', () =>
        laptop.drive.replica.history.stepsOf(ino).some((step) => step.what === 'content' && step.size === 4),
      )
    await household.leave(laptop)
    for (const member of [desk, third]) await household.comeBack(member)
    await household.comeBack(laptop, { resyncs: true })
    await arrive(laptop.drive, desk.drive)

    t.absent((await namesIn(desk)).some((name) => name.startsWith('History')))
    const folder = (await desk.drive.trash()).entries
      .map(({ path }) => String(path))
      .find((path) => path.startsWith('/History of '))!
    await desk.drive.undelete(folder)
    const found = []
    for (const name of (await desk.drive.fs.readdir(folder, { recursive: true })).sort()) {
      const { type, mode } = await desk.drive.stat(`${folder}/${name}`)
      const content = type === 'file' ? String(await readFile(desk.drive, `${folder}/${name}`)) : mode & 0o777
      found.push([name.replace(/until .* UTC/, 'TIME'), content])
    }
    t.alike(found, [
      ['doc (TIME).txt', 'good'],
      ['private', 0o700],
      ['private/notes (TIME)', 'notes'],
    ])
    t.alike((await laptop.drive.fsck()).problems, [])
  })
}

test('with a folder factor, waiting for copies ends after a change that touches no name and no content', async (t) => {
  const household = new Household(t)
  const { drive } = await household.add('desk')
  await household.add('laptop')
  await drive.mkdir('/folder')
  await save(drive, { 'folder/file': 'text' })
  await drive.setConfig('replication', '1')
  await drive.setConfig('replication', '2', '/folder')
  await drive.waitPlaced()
  await drive.chmod('/folder/file', 0o600)
  await t.execution(drive.waitPlaced())
})

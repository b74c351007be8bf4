/** Two devices append to one file while they are apart: lines of text merge, and other data does not. */
import test, { type Assert } from 'brittle'
import { randomBytes } from 'node:crypto'
import type { Drive } from '../../lib/drive.js'
import { MAX_TAIL_EXTENTS } from '../../lib/log/basis.js'
import { Group, names } from '../helpers/group.js'
import { sleep } from '../helpers/run.js'
import { bytesOf, filesIn, get, put } from '../helpers/saving.js'
import { until } from '../helpers/until.js'

async function pair(t: Assert): Promise<Group> {
  const group = await Group.of(t, ['anna', 'bert'])
  return group
}

/**
 * `base` is the initial content, if the file exists. `anna` and `bert` are each device's appends. `ends` is the
 * expected content of the file, then of its conflict copies.
 */
interface Case {
  base?: string
  anna: string[]
  bert: string[]
  ends: string[]
}

const CASES: Record<string, Case> = {
  lines: { base: '0\n', anna: ['a\n'], bert: ['b\n'], ends: ['0\na\nb\n'] },
  'equal lines': { base: '0\n', anna: ['x\n'], bert: ['x\n'], ends: ['0\nx\nx\n'] },
  'a new log': { anna: ['a\n', 'aa\n'], bert: ['b\n', 'bb\n'], ends: ['a\naa\nb\nbb\n'] },
  'a new log with equal lines': { anna: ['x\n'], bert: ['x\n'], ends: ['x\nx\n'] },
  'a new file of other data': { anna: ['a\0\n'], bert: ['b\0\n'], ends: ['b\0\n', 'a\0\n'] },
  'a new log and other data': { anna: ['a\n'], bert: ['b\0'], ends: ['b\0', 'a\n'] },
  'other data and a new log': { anna: ['a\0'], bert: ['b\n'], ends: ['b\n', 'a\0'] },
  'binary records': { base: '0\n', anna: ['a\0\n'], bert: ['b\0\n'], ends: ['0\nb\0\n', '0\na\0\n'] },
  'equal binary records': { base: '0\n', anna: ['x\0'], bert: ['x\0'], ends: ['0\nx\0'] },
  'half lines': { base: '0\n', anna: ['a'], bert: ['b'], ends: ['0\nb', '0\na'] },
  'a text that both resume within a line': { base: '0\n1', anna: ['1\n2\n'], bert: ['1\n2\n'], ends: ['0\n11\n2\n'] },
  'a half line, then lines': { base: '0\n', anna: ['a'], bert: ['b\n', 'bb\n'], ends: ['0\nb\nbb\n', '0\na'] },
  'lines, then a half line': { base: '0\n', anna: ['a\n', 'aa\n'], bert: ['b'], ends: ['0\nb', '0\na\naa\n'] },
}

test('lines merge into one file, and other appends get a conflict copy unless they are equal', async (t) => {
  const group = await pair(t)
  const [anna, bert] = group.drives
  for (const [dir, { base }] of Object.entries(CASES)) {
    await anna.mkdir(`/${dir}`)
    if (base) await put(anna, `/${dir}/f`, base)
  }
  await group.endEntry(anna)
  await group.settled()
  for (const dir of Object.keys(CASES)) await filesIn(bert, `/${dir}`)
  const append = (who: 'anna' | 'bert') => async (drive: Drive) => {
    for (const [dir, appends] of Object.entries(CASES)) {
      for (const data of appends[who]) {
        await put(drive, `/${dir}/f`, data, 'a')
        await drive.sync()
      }
    }
  }
  await group.write(append('anna'), append('bert'))
  for (const drive of group.drives) {
    for (const [dir, { ends }] of Object.entries(CASES)) {
      t.alike(Object.values(await filesIn(drive, `/${dir}`)), ends, dir)
    }
    t.is((await drive.conflicts()).length, Object.values(CASES).filter(({ ends }) => ends.length > 1).length)
  }
})

test('a download that both devices resume ends as one right file, however they cut it', async (t) => {
  const group = await pair(t)
  const [anna, bert] = group.drives
  const whole = randomBytes(900_000)
  await put(anna, '/image.iso', whole.subarray(0, 300_000))
  await group.endEntry(anna)
  await group.settled()
  await bytesOf(bert, '/image.iso')
  const resume = (pieceBytes: number) => async (drive: Drive) => {
    for (let at = 300_000; at < whole.length; at += pieceBytes) {
      await put(drive, '/image.iso', whole.subarray(at, at + pieceBytes), 'a')
      await drive.sync()
    }
  }
  await group.write(resume(600_000), resume(250_000))
  for (const drive of group.drives) t.ok(whole.equals(await bytesOf(drive, '/image.iso')))
  await until('the equal copy is gone', async () => (await anna.conflicts()).length === 0)
  t.alike(Object.keys(await filesIn(anna, '/')), ['image.iso'])
})

test('a log that both devices started and keep open loses no line', async (t) => {
  const group = await pair(t)
  const [anna, bert] = group.drives
  await group.apart()
  const logs = []
  for (const [i, drive] of group.drives.entries()) {
    logs.push(await drive.open('/log', 'a'))
    await logs[i].write(0, Buffer.from(`${i} apart\n`))
    await group.endEntry(drive)
  }
  await group.together()
  for (const [i, drive] of group.drives.entries()) {
    await logs[i].write(0, Buffer.from(`${i} together\n`))
    await logs[i].close()
    await group.endEntry(drive)
    await group.settled()
  }
  await until('one file has all lines', async () => {
    const files = await filesIn(bert, '/')
    return Object.keys(files).length === 1 && files.log.split('\n').length === 5
  })
  t.alike((await get(anna, '/log')).split('\n').sort(), ['', '0 apart', '0 together', '1 apart', '1 together'])
})

test('an open log gets no line twice if a third device had started it earlier', async (t) => {
  const group = await Group.of(t, ['anna', 'bert', 'cleo'])
  const [anna, bert, cleo] = group.drives
  await group.apart()
  await cleo.fs.appendFile('/log', 'cleo 1\n')
  await group.endEntry(cleo)
  const log = await bert.open('/log', 'a')
  await log.write(0, Buffer.from('bert 1\n'))
  await group.endEntry(bert)
  await anna.fs.appendFile('/log', 'anna 1\n')
  await group.endEntry(anna)
  for (const drive of [anna, bert]) await group.connect(drive)
  await until('two logs are joined', async () => (await get(bert, '/log')).includes('anna'))
  await log.write(0, Buffer.from('bert 2\n'))
  await group.endEntry(bert)
  await group.connect(cleo)
  await until('all logs are joined', async () => (await get(bert, '/log')).includes('cleo'))
  await log.close()
  await until('one file is left', async () => Object.keys(await filesIn(bert, '/')).length === 1)
  t.is(await get(bert, '/log'), 'cleo 1\nbert 1\nanna 1\nbert 2\n')
})

for (const when of ['before they are moved', 'between them', 'after they are moved']) {
  test(`the lines of a joined log appear once if a third device starts the log ${when}`, async (t) => {
    const group = await Group.of(t, ['anna', 'bert', 'cleo'])
    const [anna, bert, cleo] = group.drives
    await group.apart()
    const log = await bert.open('/log', 'a')
    const append = async (line: string) => {
      await log.write(0, Buffer.from(`${line}\n`))
      await group.endEntry(bert)
    }
    const cleoStartsIf = async (moment: string) => {
      if (when !== moment) return
      await cleo.fs.appendFile('/log', 'cleo 1\n')
      await group.endEntry(cleo)
    }
    await append('bert 1')
    await anna.fs.appendFile('/log', 'anna 1\n')
    await group.endEntry(anna)
    for (const drive of [anna, bert]) await group.connect(drive)
    await until('two logs are joined', async () => (await get(bert, '/log')).includes('anna'))
    await append('bert 2')
    await cleoStartsIf('between them')
    await append('bert 3')
    await cleoStartsIf('before they are moved')
    await log.close()
    await until('the lines are moved', async () => Object.keys(await filesIn(bert, '/')).length === 1)
    await group.endEntry(bert)
    await cleoStartsIf('after they are moved')
    await group.connect(cleo)
    await group.settled()
    for (const drive of group.drives) {
      const lines = Object.values(await filesIn(drive, '/')).flatMap((text) => text.trim().split('\n'))
      t.alike(lines.sort(), ['anna 1', 'bert 1', 'bert 2', 'bert 3', 'cleo 1'])
    }
  })
}

test('moved lines keep the chunks that other devices have stored', async (t) => {
  const group = await pair(t)
  const [anna, bert] = group.drives
  await group.apart()
  const log = await bert.open('/log', 'a')
  const append = async (line: string) => {
    await log.write(0, Buffer.from(`${line}\n`))
    await group.endEntry(bert)
  }
  await append('bert 1')
  await anna.fs.appendFile('/log', 'anna 1\n')
  await group.endEntry(anna)
  await group.together()
  for (const line of ['bert 2', 'bert 3']) await append(line)
  const chunksOf = (ino: number) => bert.tree.rows.allExtents(ino).map(({ chunk }) => chunk)
  const later = chunksOf((await log.stat()).ino).slice(1)
  await log.close()
  await until('the lines are moved', async () => Object.keys(await filesIn(bert, '/')).length === 1)
  t.is(await get(bert, '/log'), 'bert 1\nanna 1\nbert 2\nbert 3\n')
  t.alike(chunksOf((await bert.stat('/log')).ino).slice(2), later)
})

test('a device does not move lines that another one has added to the joined log', async (t) => {
  const group = await pair(t)
  const [anna, bert] = group.drives
  await group.apart()
  const log = await bert.open('/log', 'a')
  await log.write(0, Buffer.from('bert 1\n'))
  await group.endEntry(bert)
  await anna.fs.appendFile('/log', 'anna 1\n')
  await group.endEntry(anna)
  await group.together()
  const copy = await until('the log has a name', async () => (await names(anna)).find((name) => name !== 'log'))
  // This is the result if a program there had the log open too, and the device has moved its line.
  for (const path of [`/${copy}`, '/log']) await anna.fs.appendFile(path, 'anna 2\n')
  await group.endEntry(anna)
  await group.settled()
  const { ino } = await log.stat()
  await until('the lines are final', async () => {
    // An entry acknowledges what its device has received.
    for (const drive of group.drives) await drive.chmod('/', 0o755).then(() => group.endEntry(drive))
    return bert.tree.rows.appended.of(ino).length === 0
  })
  await log.write(0, Buffer.from('bert 2\n'))
  await log.close()
  await group.endEntry(bert)
  await group.settled()
  t.alike(await filesIn(anna, '/'), { log: 'bert 1\nanna 1\nanna 2\n', [copy]: 'bert 1\nanna 2\nbert 2\n' })
})

test('an open log is not mistaken for the shorter log that was joined with it', async (t) => {
  const group = await pair(t)
  const [anna, bert] = group.drives
  await group.apart()
  const logs = new Map<Drive, Awaited<ReturnType<Drive['open']>>>()
  const append = async (drive: Drive, line: string) => {
    if (!logs.has(drive)) logs.set(drive, await drive.open('/log', 'a'))
    await logs.get(drive)!.write(0, Buffer.from(`${line}\n`))
    await group.endEntry(drive)
  }
  await append(anna, 'one')
  await append(bert, 'two')
  await append(anna, 'three')
  await group.together()
  await anna.fs.appendFile('/log', 'four\n')
  await until('the line has arrived', async () => (await get(bert, '/log')).includes('four'))
  await append(bert, 'five')
  for (const log of logs.values()) await log.close()
  t.is(await get(bert, '/log'), 'one\ntwo\nthree\nfour\nfive\n')
})

const WHILE_HELD: Record<string, { flags: string; isTakenBack: boolean; ends: string }> = {
  'a write that is taken back': { flags: 'r+', isTakenBack: true, ends: 'annase\n' },
  'a write that waits': { flags: 'r+', isTakenBack: false, ends: 'annase\n' },
  'an append of other data than lines': { flags: 'a', isTakenBack: false, ends: 'a base\nanna' },
}

for (const [title, { flags, isTakenBack, ends }] of Object.entries(WHILE_HELD)) {
  test(`while the log is held, ${title} stays apart from the version that arrives`, async (t) => {
    const group = await pair(t)
    const [anna, bert] = group.drives
    await put(anna, '/f', 'a base\n')
    await group.endEntry(anna)
    await group.settled()
    const file = await anna.open('/f', flags)
    const open = anna.files.find((await file.stat()).ino)!
    if (!isTakenBack) anna.replica.localLog.hold()
    await file.write(0, Buffer.from('anna'))
    if (isTakenBack) void anna.files.flushSmall(open, Infinity)
    anna.replica.localLog.hold()
    await file.close()
    await put(bert, '/f', 'BERT HAS WRITTEN\n')
    await group.endEntry(bert)
    // Time for the entry to arrive.
    await sleep(300)
    anna.replica.localLog.resume()
    await group.endEntry(anna)
    await group.settled()
    t.alike(Object.values(await filesIn(bert, '/')).sort(), ['BERT HAS WRITTEN\n', ends])
    t.is((await bert.conflicts()).length, 1)
  })
}

test('garbage collection keeps the content of a write that a held log has taken back', async (t) => {
  const group = await pair(t)
  const [anna, bert] = group.drives
  const file = await anna.open('/f', 'w')
  await group.endEntry(anna)
  const open = anna.files.find((await file.stat()).ino)!
  await file.write(0, Buffer.from('anna'))
  void anna.files.flushSmall(open, Infinity)
  anna.replica.localLog.hold()
  await anna.collector.shrink()
  anna.replica.localLog.resume()
  await file.close()
  await group.endEntry(anna)
  await group.settled()
  t.alike(Object.values(await filesIn(bert, '/')), ['anna'])
})

test('a write to a log with more unsettled lines than one op can describe keeps all of them', async (t) => {
  const group = await pair(t)
  const [anna, bert] = group.drives
  await put(anna, '/log', 'base\n')
  await group.endEntry(anna)
  await group.settled()
  const lines = Array.from({ length: MAX_TAIL_EXTENTS + 100 }, (_, i) => `line ${i}\n`)
  await group.write(
    (drive) => put(drive, '/log', 'anna\n'),
    async (drive) => {
      const file = await drive.open('/log', 'a')
      const open = drive.files.find((await file.stat()).ino)!
      for (const line of lines) {
        await drive.files.append(open.inode, Buffer.from(line))
        await drive.files.flushSmall(open, Infinity)
      }
      await drive.files.write(open.inode, 0, Buffer.from('BERT'))
      await file.close()
    },
  )
  const [file, ...copies] = Object.values(await filesIn(anna, '/'))
  t.ok(file === `BERT\n${lines.join('')}`)
  t.is(copies.length, 1)
  t.ok(copies[0].startsWith('anna\n'))
  t.ok(file === (await get(bert, '/log')))
})

test('writes that extend a database never merge as appends, also if the log was held meanwhile', async (t) => {
  const group = await pair(t)
  const [anna, bert] = group.drives
  await put(anna, '/db', 'page\n')
  await group.endEntry(anna)
  await group.settled()
  await get(bert, '/db')
  const extend = (page: string) => async (drive: Drive) => {
    const file = await drive.open('/db', 'r+')
    await file.write(5, Buffer.from(page))
    // Both are synchronous, so the op is still in the open batch, as when a restored store finds its log cut short.
    void drive.files.flushSmall(drive.files.find((await file.stat()).ino)!, Infinity)
    drive.replica.localLog.hold()
    drive.replica.localLog.resume()
    await file.close()
  }
  await group.write(extend('anna\n'), extend('bert\n'))
  t.alike(Object.values(await filesIn(anna, '/')), ['page\nbert\n', 'page\nanna\n'])
})

import test from 'brittle'
import { join } from 'node:path'
import { Drive } from '../../lib/drive.js'
import { keepThreads } from '../../lib/util/threads.js'
import { scratchDir } from '../helpers/scratch.js'

/** Records the full-table queries that run on the main connection, where they would block programs. */
function scansOf(drive: Drive): string[] {
  const { sql } = drive.db
  const seen: string[] = []
  const isScan = (text: string) =>
    /count\(|sum\(|DISTINCT|quick_check|LEFT JOIN/.test(text) && !/WHERE \w+ ?= ?\?/.test(text)
  for (const name of ['prepare', 'pragma'] as const) {
    const real = sql[name].bind(sql) as (...args: unknown[]) => unknown
    Object.defineProperty(sql, name, {
      value: (text: string, ...rest: unknown[]) => {
        if (isScan(text)) seen.push(text)
        return real(text, ...rest)
      },
    })
  }
  return seen
}

test('what reads the whole index does so beside the main thread', async (t) => {
  keepThreads()
  const drive = await Drive.create(join(scratchDir(t), 'store'), { retention: '0' })
  t.teardown(() => drive.close())
  for (let i = 0; i < 20; i++) {
    const file = await drive.open(`/f${i}`, 'w')
    await file.write(0, Buffer.from(`content ${i}`))
    await file.close()
  }
  await drive.sync()
  const scans = scansOf(drive)
  const status = await drive.status()
  t.is(status.files, 20)
  t.is(status.logicalBytes, 190)
  t.alike(status.chunks, { here: 20, hereBytes: 190, owed: 0, owedBytes: 0, inline: 0, inlineBytes: 0 })
  await (await drive.open('/last', 'w')).close()
  t.is((await drive.status()).files, 21, 'up to now')
  const report = await drive.fsck({ data: true })
  t.alike(report.problems, [])
  t.is(report.inodes, 22)
  t.alike(scans, [])
  drive.db.sql.prepare('UPDATE inode SET nlink = 7 WHERE ino = (SELECT ino FROM dentry LIMIT 1)').run()
  drive.journal.touched()
  const [problem, ...rest] = (await drive.fsck({ repair: true })).problems
  t.is(rest.length, 0)
  t.is(problem?.kind, 'nlink')
  t.ok(problem?.mended && /^\/(f\d+|last)$/.test(problem.path!), `${problem?.path}: ${problem?.detail}`)
  t.alike((await drive.fsck()).problems, [])
})

import test, { type Assert } from 'brittle'
import { join } from 'node:path'
import { Drive } from '../../lib/drive.js'
import { Past } from '../../lib/tree/past.js'
import { listVersions } from '../../lib/history/versions.js'
import { scratchDir } from '../helpers/scratch.js'

async function openDrive(t: Assert): Promise<Drive> {
  const drive = await Drive.create(join(scratchDir(t), 'store'))
  t.teardown(() => drive.close())
  await drive.setConfig('retention', '30d')
  return drive
}

/**
 * Returns the events that `dfs log` lists, and how many history rows it reads: `most` in one turn of the event loop,
 * and `all` in total. The fake clock makes every time slice expire at its first check.
 */
async function logOf(
  drive: Drive,
  path: string,
  limit: number,
): Promise<{ events: string[]; most: number; all: number }> {
  const {
    replica: { tree, log, history, engine },
    journal,
    device,
    clock,
  } = drive
  let [rows, most, all] = [0, 0, 0]
  const count = (list: unknown[]) => {
    rows += list.length + 1
    all += list.length + 1
    most = Math.max(most, rows)
  }
  const counted = new Proxy(history, {
    get(_, name) {
      const value = Reflect.get(history, name, history) as unknown
      if (typeof value !== 'function') return value
      return (...args: unknown[]) => {
        const found = value.apply(history, args) as unknown
        count(Array.isArray(found) ? found : [])
        return found
      }
    },
  })
  let isDone = false
  const tick = () => {
    rows = 0
    if (!isDone) setImmediate(tick)
  }
  tick()
  let ms = 0
  const past = new Past({ tree, engine, history: counted, nowMs: () => clock.nowMs(), commit: () => journal.commit() })
  past.sync()
  try {
    const { events } = await listVersions(
      {
        db: drive.db,
        tree,
        log,
        device,
        history: counted,
        past,
        engine,
        journal,
        timers: { nowMs: () => (ms += 1000) },
      },
      Buffer.from(path),
      limit,
    )
    return {
      events: events.map((e) => `${e.what} ${e.path.toString()}${e.from ? ` from ${e.from.toString()}` : ''}`),
      most,
      all,
    }
  } finally {
    isDone = true
  }
}

/** Most rows that may be read in one turn, however long a directory's history is: a few pages. */
const MOST_ROWS = 1200

test('the log of a file that was renamed often takes as long as what it tells', async (t) => {
  const drive = await openDrive(t)
  await (await drive.open('/a', 'w')).close()
  for (let i = 0; i < 3000; i++) await drive.rename(i % 2 ? '/b' : '/a', i % 2 ? '/a' : '/b')
  const { events, most, all } = await logOf(drive, '/a', 10)
  t.alike(events.slice(0, 3), ['renamed /a from /b', 'renamed /b from /a', 'renamed /a from /b'], 'each once')
  t.is(events.length, 10)
  t.ok(all < 3000, `not all steps are looked at (${all})`)
  t.ok(most < MOST_ROWS, `${most} rows in one turn`)
  const whole = await logOf(drive, '/a', 10_000)
  t.is(whole.events.length, 3001)
  t.is(whole.events.at(-1), 'created /a')
  t.ok(whole.most < MOST_ROWS, `${whole.most} rows in one turn`)
})

test('so does the log of a directory in which much has happened, and that of one name in it', async (t) => {
  const drive = await openDrive(t)
  await drive.mkdir('/d')
  await (await drive.open('/d/first', 'w')).close()
  await drive.rename('/d/first', '/d/moved')
  for (let i = 0; i < 3000; i++) {
    await (await drive.open(`/d/f${i}`, 'w')).close()
    if (i % 2) await drive.rm(`/d/f${i}`)
  }
  const folder = await logOf(drive, '/d', 5)
  t.alike(folder.events.slice(0, 2), ['deleted /d/f2999', 'created /d/f2999'])
  t.ok(folder.most < MOST_ROWS, `${folder.most} rows in one turn`)
  const { events, most } = await logOf(drive, '/d/moved', 10)
  t.alike(events, ['renamed /d/moved from /d/first', 'created /d/moved'])
  t.ok(most < MOST_ROWS, `${most} rows in one turn`)
})

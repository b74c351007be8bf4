/** The start of `drive.fs.watch` when it has to poll, on a drive whose clock differs from the program's. */
import test, { type Assert } from 'brittle'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import type { DriveApi, Path } from '../../lib/api.js'
import { Drive } from '../../lib/drive.js'
import { fail } from '../../lib/errors.js'
import { fsOf } from '../../lib/node-fs/drive-fs.js'
import { scratchDir } from '../helpers/scratch.js'

const SCAN_MS = 50

/** A drive with the file /w/old. Its `fs` sees ctimes that are `aheadMs` late, and takes a while to list a folder. */
async function watched(t: Assert, aheadMs: number, isPolled = true) {
  const drive = await Drive.create(join(scratchDir(t), 'store'))
  t.teardown(() => drive.close())
  const slow: Pick<DriveApi, 'stat' | 'opendir' | 'watch'> = {
    // An older daemon refuses the call.
    watch: (path) => (isPolled ? Promise.reject(fail('EOPNOTSUPP', 'too old')) : drive.watch(path)),
    async stat(path: Path) {
      const stats = await drive.stat(path)
      return { ...stats, ctimeMs: stats.ctimeMs + aheadMs }
    },
    async *opendir(path: Path) {
      await sleep(SCAN_MS)
      for await (const entry of drive.opendir(path)) {
        yield { ...entry, stats: { ...entry.stats, ctimeMs: entry.stats.ctimeMs + aheadMs } }
      }
    },
  }
  const fs = fsOf(
    new Proxy(drive, {
      get(target, name) {
        const value: unknown = Reflect.get(Object.hasOwn(slow, name) ? slow : target, name)
        return typeof value === 'function' ? (value.bind(target) as unknown) : value
      },
    }),
  )
  await fs.mkdir('/w')
  await fs.writeFile('/w/old', 'old')

  /** The events that `act` causes right after the watch has started. The folder /w/end marks their end. */
  async function eventsOf(act: () => Promise<unknown>): Promise<string[]> {
    const events: string[] = []
    const watching = (async () => {
      for await (const { eventType, filename } of fs.watch('/w')) {
        if (filename === 'last') return
        // A scan reports in any order, so a second marker ends the watch one scan later.
        if (filename === 'end') await fs.mkdir('/w/last')
        else events.push(`${eventType} ${filename}`)
      }
    })()
    await act()
    await sleep(2 * SCAN_MS)
    await fs.mkdir('/w/end')
    await watching
    return events
  }
  return { drive, fs, eventsOf }
}

for (const aheadMs of [-60_000, 2, 60_000]) {
  test(`watch reports nothing from before its start, with a clock difference of ${aheadMs} ms`, async (t) => {
    const { eventsOf } = await watched(t, aheadMs)
    t.alike(await eventsOf(async () => {}), [])
  })

  test(`watch reports the program's next change, with a clock difference of ${aheadMs} ms`, async (t) => {
    const { fs, eventsOf } = await watched(t, aheadMs)
    t.alike(await eventsOf(() => fs.appendFile('/w/old', '!')), ['change old'])
  })
}

test('watch reports an entry that is created through the drive right after its start', async (t) => {
  const { drive, eventsOf } = await watched(t, -2, false)
  t.ok((await eventsOf(() => drive.mkdir('/w/new'))).includes('rename new'))
})

test('watch reports a file that somebody else changes during the first scan', async (t) => {
  const { drive, eventsOf } = await watched(t, 0)
  const events = await eventsOf(async () => {
    await sleep(SCAN_MS / 2)
    await drive.fs.appendFile('/w/old', '!')
  })
  t.ok(events.some((event) => event.endsWith(' old')))
})

test('a watch that fails does not hold up other calls', async (t) => {
  const { fs } = await watched(t, 0)
  const failed = t.exception(fs.watch('/none')[Symbol.asyncIterator]().next(), /no such file/)
  t.is(await fs.readFile('/w/old', 'utf8'), 'old')
  await failed
})

/** The start of `drive.fs.watch`, on a drive that takes a while to begin watching. */
import test, { type Assert } from 'brittle'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { Drive } from '../../lib/drive.js'
import type { DriveFs } from '../../lib/node-fs/drive-fs.js'
import { scratchDir } from '../helpers/scratch.js'

const START_MS = 50

/** A drive with the file /w/old. */
async function slowToWatch(t: Assert): Promise<DriveFs> {
  const drive = await Drive.create(join(scratchDir(t), 'store'))
  t.teardown(() => drive.close())
  const watch = drive.watch.bind(drive)
  drive.watch = (...args) => sleep(START_MS).then(() => watch(...args))
  await drive.fs.mkdir('/w')
  await drive.fs.writeFile('/w/old', 'old')
  return drive.fs
}

/** The events that `act` causes right after the watch has been requested. The folder /w/end marks their end. */
async function eventsOf(fs: DriveFs, act: () => Promise<unknown>): Promise<string[]> {
  const events = new Set<string>()
  const watching = (async () => {
    for await (const { eventType, filename } of fs.watch('/w')) {
      if (filename === 'end') return
      events.add(`${eventType} ${filename}`)
    }
  })()
  await act()
  await fs.mkdir('/w/end')
  await watching
  return [...events]
}

test('watch reports nothing from before its start', async (t) => {
  t.alike(await eventsOf(await slowToWatch(t), async () => {}), [])
})

test("watch reports the program's next change", async (t) => {
  const fs = await slowToWatch(t)
  t.alike(await eventsOf(fs, () => fs.appendFile('/w/old', '!')), ['change old'])
})

test('a watch that fails does not hold up other calls', async (t) => {
  const fs = await slowToWatch(t)
  const failed = t.exception(fs.watch('/none')[Symbol.asyncIterator]().next(), /no such file/)
  t.is(await fs.readFile('/w/old', 'utf8'), 'old')
  await failed
})

/** A file that another device has changed may have more extents than one query returns. */
import test, { type Assert } from 'brittle'
import { systemTimers } from '../../lib/clock.js'
import { TrackedFile } from '../../lib/stand-ins/tracked-file.js'
import { ELSEWHERE } from '../../lib/store/chunk-table.js'
import { TestDevice } from '../helpers/device.js'

const STEP = 200

function trackedFile(t: Assert, extents: number) {
  const device = new TestDevice(1)
  t.teardown(() => device.close())
  const ino = device.make('image')
  for (let i = 0; i < extents; i++) device.write(ino, i, i * STEP)
  const { rows, chunks, tree } = device.t
  const tracked = new TrackedFile(systemTimers, { kind: 'inode', ino, size: 0 }, 0)
  return {
    isWhole: () => tracked.isWhole(rows, tree.get(ino)!),
    place: (extent: number, segment: number) =>
      chunks.move(rows.extents(ino, extent * STEP, Infinity, 1)[0].chunk, segment, 0),
  }
}

for (const extents of [4095, 4096, 9000]) {
  test(`a file of ${extents} extents is whole once each of them is here`, (t) => {
    const { isWhole, place } = trackedFile(t, extents)
    t.ok(isWhole())
    place(extents - 1, ELSEWHERE)
    t.absent(isWhole(), 'the last one is missing')
    place(extents - 1, 1)
    place(7, ELSEWHERE)
    t.absent(isWhole(), 'one that was checked before is missing')
    place(7, 1)
    t.ok(isWhole())
  })
}

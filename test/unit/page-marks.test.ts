import test from 'brittle'
import { PageMarks } from '../../mount/kept/page-marks.js'

const [PAGE, OFFSET] = [4096, 4016]

test('a request counts as complete only between its last byte and the next request', (t) => {
  for (const length of [80 + 1, 80 + PAGE, 80 + 3 * PAGE]) {
    const area = new ArrayBuffer(8 * PAGE)
    const [marks, bytes] = [new PageMarks(area, OFFSET), Buffer.from(area)]
    marks.renew(area.byteLength - OFFSET)
    for (let end = PAGE; end < OFFSET + length; end += PAGE) {
      bytes.fill(0, OFFSET, end)
      t.absent(marks.isComplete(length), `copied up to ${end}`)
    }
    bytes.fill(0, OFFSET, OFFSET + length)
    t.ok(marks.isComplete(length))
    marks.renew(length)
    t.absent(marks.isComplete(length))
  }
})

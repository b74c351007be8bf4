/** What a storage device concludes when two full devices have set each other aside. */
import test from 'brittle'
import type { Log } from '../../lib/log/log.js'
import type { Database } from '../../lib/store/index/database.js'
import { KeptSide } from '../../lib/swarm/snapshots/kept-side.js'

const [BOB, ADA] = [1, 2].map((byte) => Buffer.alloc(32, byte))
const LOGS = [BOB, ADA, ADA].map((device, inc) => ({ device, id: Buffer.alloc(16, inc) }))
const [BOBS, ADAS_FIRST, ADAS_SECOND] = LOGS.map(({ id }) => id)

function keptSide(ended: Buffer[]): KeptSide {
  const log = {
    heads: () => new Map(LOGS.map((_, inc) => [inc, 1])),
    find: (id: Buffer) => LOGS.findIndex((one) => one.id.equals(id)),
    deviceOf: (inc: number) => LOGS[inc].device,
    incarnationId: (inc: number) => LOGS[inc].id,
  }
  const side = new KeptSide({ getMeta() {}, setMeta() {} } as unknown as Database, log as unknown as Log, () => false)
  side.set({ writers: 1, first: ADA, ended })
  return side
}

test('the snapshot of the winning side may lack a log that the other side has begun since', (t) => {
  const bobs = { writers: 1, first: BOB, ended: [ADAS_FIRST] }
  const mayLack = (side: KeptSide) => LOGS.map(({ id }) => side.abandonedFor(BOB, bobs).includes(id))
  t.absent(keptSide([BOBS]).leavesBehind(BOB, bobs))
  t.alike(mayLack(keptSide([BOBS])), [false, true, true])
  t.absent(keptSide([]).abandonedFor(BOB, bobs).includes(ADAS_SECOND), 'unless only one side has done so')
})

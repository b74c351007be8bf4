/**
 * Two devices write a file concurrently, and one version becomes a conflict copy. A device that has seen both writes
 * changes the file, and then a block reverses the order of the two writes. The change must apply to the version that
 * the program saw, not to the other one.
 */
import test from 'brittle'
import { line } from '../helpers/appending.js'
import { placing } from '../helpers/blocks.js'
import { ChainDevice } from '../helpers/chain.js'
import { compareAll, exchangeAll } from '../helpers/merging.js'

const ORDER = 'chain?GenOpBlockTimeout=200&PowPerOpBlock=0&PowPerNoOpBlock=0'
const [OF_A, OF_B, OF_C] = [21, 22, 23]

/** The changes that the third device makes after it has seen both writes. */
const CHANGES: Record<string, (c: ChainDevice, file: number) => unknown> = {
  removed: (c) => c.unlink('log'),
  written: (c, file) => c.write(file, OF_C, 0, 100, 0),
  'replaced by a rename': (c) => {
    c.write(c.make('new'), OF_C)
    c.rename('new', 'log')
  },
}
/**
 * The cases for an appended line: none, one before both writes, one from the device that wrote last, or one from a
 * device that has seen neither write.
 */
const LINES = ['no', 'an earlier', "the same device's", "another device's"] as const

for (const [change, act] of Object.entries(CHANGES)) {
  test(`a file with two contents is ${change}, and a block puts these in another order`, (t) => {
    for (const lines of LINES) {
      const devices = [1, 2, 3].map((inc) => new ChainDevice(inc, 1_000_000, ORDER))
      const [a, b, c] = devices as [ChainDevice, ChainDevice, ChainDevice]
      t.teardown(() => {
        for (const d of devices) d.close()
      })
      const append = (d: ChainDevice) => d.submit(line(d, file, d.inc, 10))
      for (const d of [...devices, ...devices]) {
        d.mine()
        exchangeAll(devices)
      }
      const file = a.make('log')
      if (lines === 'an earlier') append(a)
      for (const d of [a, a]) {
        d.mine()
        exchangeAll(devices)
      }
      const { covered } = a.engine.chain.tip
      const seen = new Map(devices.map((d) => [d.inc, d.logs.get(d.inc)!.length]))
      for (const d of devices) d.clockMs += d.inc * 10
      a.write(file, OF_A, 0, 100, 0)
      b.write(file, OF_B, 0, 100, 0)
      b.commit()
      if (lines === "the same device's") append(b)
      if (lines === "another device's") append(c)
      for (const d of [b, c]) {
        d.commit()
        seen.set(d.inc, d.logs.get(d.inc)!.length)
      }
      exchangeAll(devices)
      t.is(c.content(file)[0][2], OF_B, 'the later write has the name')
      c.clockMs += 10
      act(c, file)
      exchangeAll(devices)
      // The block includes everything except the first device's write.
      b.say(
        placing(
          b,
          [...seen].filter(([inc, seq]) => seq > (covered.get(inc) ?? 0)),
        ),
      )
      exchangeAll(devices)
      t.alike(a.engine.chain.refused, {})
      compareAll(devices)
      const there = c.names().flatMap((name) => c.content(c.child(name)).map(([, , fill]) => fill))
      t.ok(there.includes(OF_A), `with ${lines} line: what nobody changed is there`)
      t.absent(there.includes(OF_B), 'and what was changed is not')
    }
  })
}

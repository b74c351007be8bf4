/** The history of a file that receives lines which were appended to another one. */
import test from 'brittle'
import { line } from '../helpers/appending.js'
import { TestDevice } from '../helpers/device.js'
import { exchangeAll } from '../helpers/merging.js'

test('every earlier state of a log and its conflict copy can be read', (t) => {
  const devices = [new TestDevice(1), new TestDevice(2)]
  const [appender, editor] = devices
  t.teardown(() => devices.forEach((device) => device.close()))
  for (const device of devices) device.history.retentionMs = () => 3_600_000
  const step = (device: TestDevice, atMs: number, n: number, cut?: number): void => {
    for (const one of devices) one.clockMs = atMs
    device.submit(line(device, device.child('log'), n, 10, cut))
    device.commit()
  }
  appender.make('log')
  step(appender, 2000, 1)
  exchangeAll(devices)
  step(appender, 10_000, 2, 5)
  step(editor, 20_000, 3, 0)
  step(appender, 30_000, 4)
  step(appender, 40_000, 5)
  exchangeAll(devices)
  for (const device of devices) {
    const sizesAt = (atMs: number) =>
      device.names().map((name) => device.past().content(device.child(name), atMs)?.size)
    t.alike(
      [25_000, 35_000, 45_000].map((atMs) => sizesAt(atMs).sort()),
      [
        [10, 10],
        [10, 20],
        [10, 30],
      ],
    )
  }
})

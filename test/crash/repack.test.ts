/** Kills the daemons of the author and of another device at the steps of a repack. */
import test from 'brittle'
import { existsSync, promises as fs } from 'node:fs'
import { join } from 'node:path'
import { joinDrive } from '../helpers/devices.js'
import { FaultyDevice, restarted, save } from '../helpers/faulty.js'
import { IS_LONG } from '../helpers/long.js'
import { must } from '../helpers/run.js'
import { settled } from '../helpers/settled.js'
import { until } from '../helpers/until.js'

const WEAR = `head -c 2M /dev/urandom >"$0"; sync "$0"
  perl -e 'open(F, "+<", $ARGV[0]); for (0..127) { sysseek(F, $_ * 16384, 0); syswrite(F, pack("N*", map { rand(2**32) } 1..3072)) }' "$0"
  sync "$0"`

/** A daemon that is killed more often is no longer restarted at once. */
const ALL_SERIES = [['repack-stored', 'repack-built'], ['repack-applied', 'repack-released'], ['gc']]
/** The full tier kills at the two steps that change which chunks are kept. */
const SERIES = IS_LONG ? ALL_SERIES : [['repack-applied', 'repack-released']]

for (const places of SERIES) {
  test(`a repack loses nothing and completes after kill -9 at: ${places.join(', ')}`, async (t) => {
    const devices = [new FaultyDevice(t, 'anna'), new FaultyDevice(t, 'bert')]
    const [a, b] = devices
    await a.mount()
    await joinDrive(a, b)
    await b.mount()
    await must('sh', ['-ec', WEAR, a.path('db')])
    const content = await fs.readFile(a.path('db'))
    await settled(devices)
    for (const device of devices) for (const place of places) device.inject(place, 'kill-once')
    let round = 0
    const isDone = async (device: FaultyDevice): Promise<boolean> => {
      await restarted(device, 0)
      if (!content.equals(await fs.readFile(device.path('db')))) t.fail('the file has changed')
      // A change of its own also acknowledges those of the other device.
      await save(device.path(`round-${round++}`), '')
      await device.ok('gc', '--free-history')
      const wasKilled = places.every((place) => !existsSync(join(device.scratch, place)))
      return wasKilled && (await device.status()).chunks.hereBytes < 1.1 * content.length
    }
    await until('both have freed the dead pages', async () => [await isDone(a), await isDone(b)].every(Boolean))
    for (const device of devices) {
      await device.ok('fsck', '--data')
      t.ok(content.equals(await fs.readFile(device.path('db'))))
    }
  })
}

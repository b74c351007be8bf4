/** Random calls on a real store with its redo file and intent ring, interrupted by kills and power cuts. */
import test from 'brittle'
import { DyingDrive } from '../helpers/dying-drive.js'
import { setKnobs } from '../helpers/knobs.js'
import { IS_LONG } from '../helpers/long.js'
import { RandomWriter } from '../helpers/random-writer.js'
import { seeded } from '../sim/network.js'

const SEEDS = IS_LONG ? 80 : 2
const ROUNDS = 8
const SMALL_RING = { 'ring.MIN_BYTES': 8192, 'ring.MAX_BYTES': 65_536 }

for (let seed = 1; seed <= SEEDS; seed++) {
  test(`a kill loses nothing, and a power cut undoes no fsync (seed ${seed})`, async (t) => {
    const random = seeded(seed)
    setKnobs(t, { 'synced-appends.STREAK_SYNCS': 1, ...(seed & 2 ? SMALL_RING : {}) })
    const dying = await DyingDrive.create(t, { isShared: seed % 2 === 0 })
    await dying.drive.mkdir('/dir')
    const writer = new RandomWriter('/dir', random)
    for (let round = 0; round < ROUNDS; round++) {
      await dying.watchSyncs()
      for (let steps = random() * 80; steps > 0; steps--) {
        await writer.step(dying.drive)
        if (random() < 0.1) await new Promise((resolve) => setTimeout(resolve, 1))
        if (random() < 0.03) dying.drive.journal.commit()
        if (random() < 0.05) dying.writeBack()
      }
      const isCut = random() < 0.35
      writer.crashed()
      await (isCut ? dying.cut(random) : dying.kill())
      await dying.open()
      if (random() < 0.3) await dying.restart()
      t.is(await writer.check(dying.drive, isCut), undefined, `round ${round}, ${isCut ? 'power cut' : 'kill'}`)
      if (!isCut) t.ok(dying.drive.journal.intents.isReplayComplete)
    }
    t.alike((await dying.drive.fsck({ data: true })).problems, [])
  })
}

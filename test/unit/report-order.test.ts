/** Which holding report of a device counts, after that device has run with a wrong clock and lost its last reports. */
import test from 'brittle'
import sodium from 'sodium-native'
import { Reports, type ReportsHost } from '../../lib/placement/reports.js'

const DAY_MS = 86_400_000
const LOG = 'i'.repeat(16)

function newDevice(): ReportsHost['device'] {
  const device = { publicKey: Buffer.alloc(32), secretKey: Buffer.alloc(64) }
  sodium.crypto_sign_keypair(device.publicKey, device.secretKey)
  return device
}

/** A run of a device whose clock stands still, and which has `seq` entries of a log. */
function start(device: ReportsHost['device'], clockMs: number, seq: number, stored: Buffer[] = []): Reports {
  let elapsedMs = 0
  return new Reports({
    device,
    logs: () => new Map([[LOG, seq]]),
    clock: { nowMs: () => clockMs },
    timers: { nowMs: () => (elapsedMs += 20_000) },
    driveId: Buffer.alloc(32),
    ownShare: { plan: null, heldBytes: 0 },
    table: { all: () => stored, put: () => {} },
    isMember: () => true,
    keepsEverything: () => false,
    isFull: () => false,
    usedBytes: () => 0,
    settle: async () => {},
    touched: () => {},
  } as unknown as ReportsHost)
}

for (const isSameClock of [false, true]) {
  for (const isMaking of [false, true]) {
    const when = `${isSameClock ? 'an equal' : 'a later'} clock${isMaking ? ', while the next one is being made' : ''}`
    test(`a device supersedes a lost report with ${when}`, async (t) => {
      const device = newDevice()
      const key = device.publicKey.toString('hex')
      const ahead = start(device, 2 * DAY_MS, 1)
      const [stored, lost] = [(await ahead.renew())!, (await ahead.renew())!]
      const desk = start(newDevice(), DAY_MS, 2)
      desk.take(lost, key)

      const laptop = start(device, DAY_MS, 2, isSameClock ? [stored] : [])
      const sent: Buffer[] = []
      laptop.received.on((bytes) => {
        sent.push(bytes)
        desk.take(bytes, key)
      })
      const isKnown = (): boolean => desk.knows(key, new Map([[LOG, 2]]))
      const tick = (): Promise<void> => Promise.resolve(laptop.tick())
      const first = tick()
      if (isMaking) laptop.take(lost, 'desk')
      await first
      t.alike([sent.length, isKnown()], [1, false], 'the first report looks like a replay')
      if (!isMaking) laptop.take(lost, 'desk')
      await tick()
      t.ok(isKnown())

      desk.take(lost, key)
      t.ok(isKnown(), 'a real replay is ignored')
      for (const bytes of [lost, ...sent]) laptop.take(bytes, 'desk')
      await tick()
      t.is(sent.length, 2, 'reports that come back again cause no new one')
    })
  }
}

test('a lost report does not acknowledge that the device leaves now', async (t) => {
  const device = newDevice()
  const [ahead, laptop] = [start(device, 2 * DAY_MS, 1), start(device, DAY_MS, 2)]
  for (const run of [ahead, laptop]) run.setStage('leaving')
  const lost = (await ahead.renew())!
  for (const peer of ['desk', 'box']) {
    laptop.take(lost, peer)
    t.absent(laptop.hasAcknowledged(peer))
  }
  laptop.take((await laptop.renew())!, 'desk')
  t.ok(laptop.hasAcknowledged('desk'))
})

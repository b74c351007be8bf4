/** How often a device reports what it holds. dfs sync --wait on other devices waits for these reports. */
import test from 'brittle'
import sodium from 'sodium-native'
import { Reports, type ReportsHost } from '../../lib/placement/reports.js'

test('a device that was stopped for an hour while it made a report soon makes the next one', async (t) => {
  const device = { publicKey: Buffer.alloc(32), secretKey: Buffer.alloc(64) }
  sodium.crypto_sign_keypair(device.publicKey, device.secretKey)
  let [nowMs, stoppedMs, seq] = [0, 3_600_000, 1]
  const incarnation = 'i'.repeat(16)
  const logs = (): Map<string, number> => {
    nowMs += stoppedMs
    stoppedMs = 0
    return new Map([[incarnation, seq]])
  }
  const time = { nowMs: () => nowMs }
  const reports = new Reports({
    device,
    logs,
    clock: time,
    timers: time,
    driveId: Buffer.alloc(32),
    ownShare: { plan: null, heldBytes: 0 },
    table: { all: () => [], put: () => {} },
    keepsEverything: () => false,
    isFull: () => false,
    usedBytes: () => 0,
    settle: async () => {},
    touched: () => {},
  } as unknown as ReportsHost)
  for (; seq <= 2; seq++, nowMs += 10_000) {
    reports.tick()
    await Promise.resolve()
    t.ok(reports.knows(device.publicKey.toString('hex'), new Map([[incarnation, seq]])), `entry ${seq}`)
  }
})

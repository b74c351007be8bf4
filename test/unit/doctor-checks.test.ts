/** The checks of `dfs doctor`, on facts that this machine cannot be made to have. */
import test from 'brittle'
import { checkClock, checkVersions } from '../../bin/doctor/devices.js'
import { checkDisk } from '../../bin/doctor/disk.js'
import { checkFuse, type FuseFacts } from '../../bin/doctor/fuse.js'
import type { DeviceStatus } from '../../lib/api.js'

const NOW_MS = Date.UTC(2027, 0, 1)
const HOUR_MS = 3_600_000

test('each obstacle to mounting has its own fix', (t) => {
  const user: FuseFacts = {
    platform: 'linux',
    hasAddon: true,
    isRoot: false,
    process: 'NoNewPrivs:\t0\n',
    deviceError: undefined,
    helper: 'setuid',
  }
  const root: FuseFacts = { ...user, isRoot: true, helper: 'missing', process: 'CapEff:\t000001ffffffffff\n' }
  t.alike([checkFuse(user).result, checkFuse(root).result], ['ok', 'ok'])
  const cases: [FuseFacts, string][] = [
    [{ ...user, platform: 'darwin' }, 'dfs webdav on'],
    [{ ...user, hasAddon: false }, 'build:addon'],
    [{ ...user, process: undefined }, 'mount -t proc'],
    [{ ...user, deviceError: 'ENOENT' }, 'modprobe fuse'],
    [{ ...user, deviceError: 'EACCES' }, 'chmod 666'],
    [{ ...user, helper: 'missing' }, 'apt install fuse3'],
    [{ ...user, helper: 'plain' }, 'fuse3 again'],
    [{ ...user, process: 'NoNewPrivs:\t1\n' }, 'NoNewPrivileges'],
    [{ ...root, process: 'CapEff:\t00000000a80425fb\n' }, '--cap-add SYS_ADMIN'],
  ]
  for (const [facts, advice] of cases) {
    const { result, fix } = checkFuse(facts)
    t.ok(result === 'failed' && fix?.includes(advice), advice)
  }
})

test('a full disk fails, and a small or unsuitable one is a warning', (t) => {
  const disk = (type: number, freeMiB: number): string =>
    checkDisk({ type, totalBytes: 100_000 * 2 ** 20, freeBytes: freeMiB * 2 ** 20 }).result
  const [ext4, tmpfs, nfs, unknown] = [0xef53, 0x01021994, 0x6969, 0x1234]
  t.alike([disk(ext4, 5000), disk(unknown, 5000), disk(ext4, 500), disk(ext4, 5)], ['ok', 'ok', 'warning', 'failed'])
  t.alike([disk(tmpfs, 5000), disk(nfs, 5000)], ['warning', 'warning'])
  const atFloor = { type: ext4, totalBytes: 300 << 20, freeBytes: 39 << 20 }
  t.ok(JSON.stringify(checkDisk(atFloor)).includes('nearly full: 15 MiB free'), 'the margin is not free')
  t.is(checkDisk(atFloor, false).result, 'failed', 'a new store needs its reserve too')
})

test('the clock is compared with the calendar, the store and the other devices', (t) => {
  t.is(checkClock(NOW_MS, NOW_MS - HOUR_MS).result, 'ok')
  t.is(checkClock(HOUR_MS, undefined).result, 'failed')
  t.is(checkClock(NOW_MS, NOW_MS + HOUR_MS).result, 'warning')
  const { text } = checkClock(NOW_MS, undefined, [{ name: 'desk', clockSkewMs: -3 * HOUR_MS } as DeviceStatus])
  t.ok(text.includes('desk was at least 3 hours behind'), text)
})

test('another protocol number is a failure, whose advice names the device to upgrade', (t) => {
  const check = (version: DeviceStatus['version']) => checkVersions([{ name: 'desk', version } as DeviceStatus])
  const results = (['same', 'older', 'newer', undefined] as const).map((version) => check(version).result)
  t.alike(results, ['ok', 'failed', 'failed', 'skipped'])
  t.ok(JSON.stringify(check('older')).includes('Upgrade and restart dfs on desk'))
  t.ok(JSON.stringify(check('newer')).includes('Upgrade and restart dfs on this device'))
})

/** The verdict with which `dfs status` and the web page begin. */
import test from 'brittle'
import type { DeviceStatus, DriveStatus, PeerStatus, QuorumStatus, Verdict } from '../../lib/api.js'
import type { MailboxStatus } from '../../lib/api/mailboxes.js'
import { checklistOf } from '../../lib/status/checklist.js'
import { clockWarnings } from '../../lib/status/clock-warning.js'
import { mailboxFindings } from '../../lib/status/mailbox-text.js'
import { quorumNotes } from '../../lib/status/quorum-findings.js'
import { verdictInDaemon, verdictOf, type VerdictFacts } from '../../lib/status/verdict.js'
import { formatSize, lastSeenText, listOf, plural } from '../../lib/status/wording.js'
import fc from '../helpers/properties.js'

const NOW_MS = 1_800_000_000_000
const HOUR_MS = 3_600_000
const MIB = 1 << 20

function device(name: string, more: Partial<DeviceStatus> = {}): DeviceStatus {
  return {
    device: name.padEnd(52, 'y'),
    name,
    role: 'full',
    isThisDevice: false,
    isConnected: true,
    isAway: false,
    lastSeenMs: NOW_MS,
    ...more,
  }
}

const LAPTOP = device('laptop', { isThisDevice: true, isConnected: false })
const DESK = device('desk')
const DESK_OFF = device('desk', { isConnected: false, lastSeenMs: NOW_MS - 2.5 * HOUR_MS })
const BOX = device('box', { role: 'storage' })
const GUEST = device('box', { role: 'guest' })

const peer = ({ device: id, name, role }: DeviceStatus, more: Partial<PeerStatus> = {}): PeerStatus =>
  ({ device: id, name, role, owedToPeer: 0, owedFromPeer: 0, ...more }) as PeerStatus

const HEALTHY = {
  device: LAPTOP.device,
  keyKind: 'full',
  files: 100,
  logicalBytes: 500 * MIB,
  chunks: { here: 100, hereBytes: 500 * MIB, owed: 0, owedBytes: 0 },
  cache: { limitBytes: null },
  disk: { freeBytes: 9000 * MIB },
  peers: [] as PeerStatus[],
  damaged: 0,
  dirtyBytes: 0,
  conflicts: 0,
  copies: 2,
  placement: null,
  onlyHere: { files: 0, bytes: 0, changes: 0 },
} as DriveStatus

const TWELVE = { copies: 1, onlyHere: { files: 12, bytes: 340 * MIB, changes: 0 } }
const OWED = { chunks: { ...HEALTHY.chunks, owed: 3, owedBytes: 3 * MIB } }
const CACHE = { cache: { limitBytes: 100 * MIB, usedBytes: 0, pins: 0 }, ...OWED }
const STORAGE = { keyKind: 'storage', snapshot: { device: DESK.device, name: 'desk', madeMs: 1, bytes: 1 } } as const
const placed = (more: Partial<NonNullable<DriveStatus['placement']>>): Partial<DriveStatus> => ({
  placement: {
    wanted: 2,
    possible: 2,
    chunksUnder: 0,
    copiesOwed: 0,
    bytesOwed: 0,
    secondsLeft: 0,
    usableBytes: 0,
    isFull: false,
    lacking: 0,
    heldBytes: 0,
    silent: [],
    ...more,
  },
})
const troubled = (storedBytes: number): Partial<DriveStatus> => ({
  backend: { storedBytes, trouble: { fault: 'denied', why: 'denied', sinceMs: 1 } } as NonNullable<
    DriveStatus['backend']
  >,
})

function verdict(
  others: DeviceStatus[],
  status: Partial<DriveStatus> = {},
  facts: Partial<VerdictFacts> = {},
): Verdict {
  return verdictOf({
    status: { ...HEALTHY, ...status },
    devices: [LAPTOP, ...others],
    nowMs: NOW_MS,
    daemon: 'running',
    ...facts,
  })
}

test('an absent device with the name of a present one may be a former store', (t) => {
  const former = { ...DESK_OFF, name: 'laptop' }
  const command = `dfs devices aside ${former.device.slice(0, 12)}`
  t.ok(verdict([former], TWELVE).advice!.includes(command))
  t.ok(verdict([former, BOX]).advice!.includes(command))
  t.is(verdict([DESK_OFF, BOX]).advice, undefined)
})

test('only a clock that is far off gets a warning', (t) => {
  const skewed = (clockSkewMs: number): string[] => clockWarnings(NOW_MS, [LAPTOP, { ...DESK, clockSkewMs }])
  t.alike(skewed(HOUR_MS), [])
  t.ok(/desk was .* ahead of/.test(skewed(20_000 * HOUR_MS)[0]))
  t.ok(clockWarnings(Date.UTC(2019, 5), [LAPTOP])[0].includes('2019'))
})

test('the everyday verdicts', (t) => {
  t.is(verdict([DESK, BOX], { copies: 3 }).text, 'Up to date. All files are on 3 devices.')
  t.is(
    verdict([DESK_OFF], TWELVE).text,
    '12 files (340 MiB) exist only on this device; desk was last seen 2 hours ago.',
  )
  t.is(
    verdict([DESK], TWELVE).text,
    'Syncing. 12 files (340 MiB) exist only on this device; exchanging data with desk.',
  )
  t.is(
    verdict([], { copies: 1 }).text,
    '100 files (500 MiB) exist only on this device. The drive has no other devices.',
  )
  t.is(verdict([DESK_OFF]).text, 'Offline. All files are on 2 devices; desk was last seen 2 hours ago.')
})

test('a resync that is outstanding, here or on an absent device, is never up to date', (t) => {
  for (const facts of [{ resync: 'waiting' as const }, { refused: [DESK.device] }]) {
    const { level, code, text, advice } = verdict([DESK_OFF, BOX], {}, facts)
    t.alike([level, code, `${text} ${advice}`.includes('desk')], ['warning', 'resyncing', true])
  }
})

test('a pause is named as the reason, and never counts as up to date', (t) => {
  const traffic = { pausedBy: 'metered', pausedUntilMs: null } as DriveStatus['traffic']
  const pausedDesk = { peers: [peer(DESK, { isPaused: true })] }
  const said = ({ level, text }: Verdict): string => `${level}: ${text}`
  t.is(
    said(verdict([DESK], { traffic })),
    'warning: Background transfers are paused because the connection is metered.',
  )
  t.is(
    said(verdict([DESK], { ...TWELVE, traffic })),
    'danger: 12 files (340 MiB) exist only on this device; transfers are paused.',
  )
  t.is(
    said(verdict([DESK], { ...TWELVE, ...pausedDesk })),
    'danger: 12 files (340 MiB) exist only on this device; transfers are paused on desk.',
  )
  t.is(
    said(verdict([DESK, BOX], { ...OWED, ...pausedDesk })),
    'warning: 3.0 MiB of data has not reached this device yet; transfers are paused on desk.',
  )
  t.is(said(verdict([DESK], pausedDesk)), 'safe: Up to date. All files are on 2 devices.')
})

test('each situation has its level and its code', (t) => {
  const full = { ...DESK, placement: { isFull: true } as NonNullable<DeviceStatus['placement']> }
  const onlyLaptop = { keepers: new Set([LAPTOP.device]) }
  const cases: [string, Verdict, string][] = [
    ['an empty drive', verdict([], { files: 0 }), 'warning lone'],
    ['the only other device is set aside', verdict([{ ...DESK_OFF, isAway: true }]), 'danger lone'],
    ['a guest is no copy', verdict([GUEST]), 'danger lone'],
    [
      'a rename is only here',
      verdict([DESK_OFF], { onlyHere: { files: 0, bytes: 0, changes: 1 } }),
      'danger only-here',
    ],
    ['the connected device has only a cache', verdict([DESK], TWELVE, onlyLaptop), 'danger only-here'],
    ['the connected device is full', verdict([full], TWELVE), 'danger only-here'],
    ['a cache and one full copy', verdict([DESK], { ...CACHE, copies: 1 }), 'danger few-copies'],
    ['a cache and two full copies', verdict([DESK, BOX], CACHE), 'safe up-to-date'],
    [
      'pinned files are on their way',
      verdict([DESK, BOX], { ...CACHE, network: { wanted: { pins: 1 } } as DriveStatus['network'] }),
      'busy syncing',
    ],
    ['replication 1', verdict([DESK], { ...placed({ wanted: 1, possible: 1 }), copies: 1 }), 'danger few-copies'],
    ['a folder with one copy', verdict([DESK], { ...placed({}), copies: 1 }), 'danger few-copies'],
    ['replication 3 on two devices', verdict([DESK], placed({ wanted: 3 })), 'danger few-copies'],
    ['copies are being made', verdict([DESK], placed({ copiesOwed: 1 })), 'busy syncing'],
    [
      'the third holder is off',
      verdict([DESK_OFF, BOX], placed({ wanted: 3, possible: 3, copiesOwed: 1 })),
      'warning few-copies',
    ],
    ['a share is complete', verdict([DESK, BOX], { ...placed({}), ...OWED }), 'safe up-to-date'],
    ['a third device is catching up', verdict([DESK, BOX]), 'busy syncing'],
    ['changes are on their way out', verdict([DESK], { peers: [peer(DESK, { owedToPeer: 1 })] }), 'busy syncing'],
    ['changes are on their way in', verdict([DESK], { peers: [peer(DESK, { owedFromPeer: 1 })] }), 'busy syncing'],
    ['just joined', verdict([DESK], { ...OWED, copies: 1 }), 'busy syncing'],
    [
      'joined, and the others have left',
      verdict([DESK_OFF, { ...BOX, isConnected: false }], OWED),
      'warning incomplete',
    ],
    ['unsaved writes', verdict([DESK], { dirtyBytes: 1 }), 'busy saving'],
    ['not counted yet', verdict([DESK], { onlyHere: undefined }), 'busy checking'],
    ['no daemon', verdict([DESK_OFF], {}, { daemon: 'stopped' }), 'warning stopped'],
    ['no daemon, and unsent files', verdict([DESK_OFF], TWELVE, { daemon: 'stopped' }), 'danger only-here'],
    ['no quorum', verdict([DESK], {}, { lacksQuorum: true }), 'danger no-quorum'],
    ['no leader', verdict([DESK], { quorum: { voters: [], mayLose: null } }), 'danger no-quorum'],
    ['damage', verdict([DESK], { damaged: 1 }), 'danger damaged'],
    ['loss', verdict([DESK], { lost: { files: 1, paths: ['/a'] }, copies: 0 }), 'danger lost'],
    ['a full disk', verdict([DESK], { disk: { ...HEALTHY.disk, freeBytes: 0 } }), 'danger disk-full'],
    ['no room for changes', verdict([DESK], {}, { isShortOfRoom: true }), 'danger disk-full'],
    ['a back end with data fails', verdict([DESK], troubled(MIB)), 'danger backend'],
    ['an empty back end fails', verdict([DESK], troubled(0)), 'warning backend'],
    ['conflicts', verdict([DESK], { conflicts: 2 }), 'warning conflicts'],
    ['diverged', verdict([DESK], OWED, { hasDiverged: true }), 'warning diverged'],
    ['a warning', verdict([DESK], {}, { hasProblem: true }), 'warning attention'],
    ['a storage device', verdict([DESK], STORAGE), 'safe up-to-date'],
    [
      'a storage device with its share',
      verdict([DESK], { ...STORAGE, ...OWED }, { missing: { chunks: 0, bytes: 0 } }),
      'safe up-to-date',
    ],
    ['a storage device that is receiving', verdict([DESK], { ...STORAGE, ...OWED }), 'busy syncing'],
    ['the sizes are not known yet', verdict([DESK], STORAGE, { missing: { chunks: 9, bytes: 0 } }), 'busy syncing'],
    ['changes have arrived meanwhile', verdict([DESK], {}, { isReceiving: true }), 'busy syncing'],
    ['a storage device without a snapshot', verdict([DESK], { ...STORAGE, snapshot: null }), 'busy syncing'],
    ['a storage device that has met nobody', verdict([], STORAGE), 'warning incomplete'],
  ]
  for (const [name, { level, code }, expected] of cases) t.is(`${level} ${code}`, expected, name)
})

test('a storage device that is not enrolled is named with the command, also beside a worse finding', (t) => {
  const command = '`dfs devices add boxyyyyyyyyy --role storage`'
  const { code, others } = verdict([GUEST], { peers: [peer(GUEST, { keyKind: 'storage' })] })
  t.is(code, 'lone')
  t.ok(others[0].advice?.includes(command))
  const own = verdict([], { ...STORAGE, device: GUEST.device }, { devices: [{ ...GUEST, isThisDevice: true }, DESK] })
  t.ok(own.advice?.includes(command), 'on the storage device itself')
  t.is(
    verdict([DESK, GUEST], { peers: [peer(GUEST, { keyKind: 'read-only' })] }).code,
    'up-to-date',
    'a reader need not be',
  )
})

test('no combination of facts is safe unless each of them is', async (t) => {
  const harmless: Partial<DriveStatus>[] = [
    {},
    { copies: 3 },
    { files: 0 },
    CACHE,
    placed({}),
    { keyKind: 'read-only' },
  ]
  const harmful: [Partial<DriveStatus>, Partial<VerdictFacts>?][] = [
    [TWELVE],
    [{ copies: 1 }],
    [{ copies: 0 }],
    [{ onlyHere: undefined }],
    [{ onlyHere: { files: 0, bytes: 0, changes: 1 } }],
    [{ dirtyBytes: 1 }],
    [{ damaged: 1 }],
    [{ conflicts: 1 }],
    [{ lost: { files: 1, paths: ['/a'] } }],
    [troubled(1)],
    [placed({ wanted: 4 })],
    [placed({ copiesOwed: 1 })],
    [placed({ lacking: 1 })],
    [{}, { daemon: 'stopped' }],
    [{}, { lacksQuorum: true }],
    [{}, { isShortOfRoom: true }],
    [{}, { hasProblem: true }],
  ]
  const situations = fc.tuple(
    fc.subarray([DESK_OFF, BOX, device('tv', { role: 'read-only' })]),
    fc.subarray(harmless),
    fc.shuffledSubarray(harmful, { maxLength: 3 }),
  )
  const check = fc.property(situations, ([others, base, harms]) => {
    const status = Object.assign({}, ...base, ...harms.map(([part]) => part)) as Partial<DriveStatus>
    const found = verdict(others, status, Object.assign({}, ...harms.map(([, part]) => part)) as Partial<VerdictFacts>)
    const texts = [found, ...found.others].map(({ text }) => text).join(' ')
    if (/undefined|NaN|null| [.;]/.test(texts)) return false
    if (texts.includes('Up to date') && (found.level !== 'safe' || !others.some((d) => d.isConnected))) return false
    return found.level !== 'safe' || (harms.length === 0 && others.length > 0)
  })
  await fc.assert(check, { numRuns: 2000 })
  t.pass()
})

test('a drive that the next failure would stop is not safe, unless it has too few devices to do better', (t) => {
  const voter = { device: '', isConnected: true, isLeader: false, isLearning: false }
  const quorum = (mayLose: number, ...voters: Partial<QuorumStatus['voters'][number]>[]): QuorumStatus => ({
    mayLose,
    voters: voters.map((more, i) => ({ ...voter, name: ['laptop', 'desk', 'box'][i], ...more })),
  })
  const text = (one: QuorumStatus): string => verdict([DESK, BOX], { copies: 3, quorum: one }).text
  t.is(text(quorum(1, {}, {}, {})), 'Up to date. All files are on 3 devices.')
  t.is(text(quorum(0, {})), 'If laptop fails, the drive becomes read-only.')
  for (const down of [{ isConnected: false }, { hasFailed: true as const }])
    t.is(text(quorum(0, {}, {}, down)), 'If laptop or desk fails, the drive becomes read-only. box is not voting.')
  t.is(verdict([DESK], { quorum: quorum(0, {}) }).code, 'up-to-date')
  const notes = (...devices: DeviceStatus[]): number => quorumNotes(quorum(0, {}), devices).length
  t.alike([notes(LAPTOP), notes(LAPTOP, DESK), notes(LAPTOP, DESK, BOX)], [0, 1, 0])
})

test('the checklist counts only a checked key, an enrolled device that is not set aside, and configured alerts', (t) => {
  const done = (other: DeviceStatus, isKeyChecked: boolean, hasAlerts: boolean): string[] =>
    checklistOf({ ...HEALTHY, isKeyChecked }, [LAPTOP, other], hasAlerts).flatMap((item) =>
      item.isDone ? item.code : [],
    )
  t.alike(done(DESK, true, true), ['key', 'device', 'alerts'])
  t.alike(done(DESK, false, true), ['device', 'alerts'])
  t.alike(done(DESK, true, false), ['key', 'device'])
  for (const other of [GUEST, { ...DESK_OFF, isAway: true }]) t.alike(done(other, true, true), ['key', 'alerts'])
})

test('a daemon that is starting does not say that it is not running', (t) => {
  for (const status of [{}, TWELVE]) {
    const found = verdictInDaemon(verdict([DESK_OFF], status, { daemon: 'stopped' }))
    t.alike([found.level === 'safe', JSON.stringify(found).includes('not running')], [false, false])
  }
})

test('numbers and lists', (t) => {
  t.alike([plural(1, 'file'), plural(1_234_567, 'file')], ['1 file', '1,234,567 files'])
  t.alike([0, 1023, 1024, 340 * MIB].map(formatSize), ['0 B', '1023 B', '1.0 KiB', '340 MiB'])
  t.alike([listOf(['a']), listOf(['a', 'b']), listOf(['a', 'b', 'c', 'd'], 9)], ['a', 'a and b', 'a, b, c and 6 more'])
  const never = { name: 'box', lastSeenMs: null }
  t.is(lastSeenText([never], NOW_MS), 'box has not connected to this device yet')
  t.is(lastSeenText([never, DESK_OFF], NOW_MS), 'box and desk are not connected (desk was last seen 2 hours ago)')
})

test('an unreachable mailbox is reported after three days, and at once if a bucket holds up changes', (t) => {
  const isReported = (address: string, hasUnposted: boolean, days: number): boolean => {
    const state = { address, hasUnposted, lastSyncMs: NOW_MS - days * 24 * HOUR_MS, failure: 'gone', waiting: [] }
    return [...mailboxFindings([state as unknown as MailboxStatus], NOW_MS)].length > 0
  }
  for (const address of ['file:///nas', 's3://bucket'])
    for (const hasUnposted of [false, true]) {
      t.ok(isReported(address, hasUnposted, 4))
      t.is(isReported(address, hasUnposted, 1), hasUnposted && address.startsWith('s3'))
    }
})

import test, { type Assert } from 'brittle'
import { Drive } from '../../lib/drive.js'
import { PROTOCOL } from '../../lib/protocol.js'
import { DeviceVersions } from '../../lib/replica/members/device-versions.js'
import { readHello, writeHello } from '../../lib/swarm/hello.js'
import { scratchDir } from '../helpers/scratch.js'

const DAY_MS = 86_400_000
const DESK = Buffer.alloc(32, 1)
const OLDER = { name: 'desk', protocol: PROTOCOL - 1, release: '1.2' }

async function setUp(t: Assert) {
  const drive = await Drive.create(scratchDir(t))
  t.teardown(() => drive.close())
  const state = { nowMs: 1000 * DAY_MS, entries: 5, logged: [] as string[] }
  const open = () => {
    const versions = new DeviceVersions({
      db: drive.db,
      journal: drive.journal,
      members: drive.members,
      clock: { nowMs: () => state.nowMs },
      log: { heads: () => new Map([[1, state.entries]]), deviceOf: () => DESK },
    })
    versions.mismatched.on((text) => state.logged.push(text))
    return versions
  }
  return { drive, state, open }
}

test('a mismatch is logged once, survives a restart, and ends with the upgrade', async (t) => {
  const { state, open } = await setUp(t)
  const versions = open()
  for (let n = 0; n < 3; n++) versions.note(DESK, OLDER)
  t.alike(state.logged, ['desk runs dfs 1.2, which does not sync with dfs 2.0; upgrade dfs on desk'])
  t.alike(open().mismatches(), [{ device: DESK, name: 'desk' }])
  versions.note(DESK, { ...OLDER, protocol: PROTOCOL, release: '2.1' })
  t.alike([open().mismatches(), open().of(DESK)?.release], [[], '2.1'])
})

test('a mismatch lapses when changes of the device arrive, or without contact', async (t) => {
  const { state, open } = await setUp(t)
  const versions = open()
  for (const lapse of [() => state.entries++, () => (state.nowMs += 15 * DAY_MS)]) {
    versions.note(DESK, OLDER)
    t.is(versions.of(DESK)?.release, '1.2')
    lapse()
    t.is(versions.of(DESK), undefined)
  }
})

test('guests take little room, and their names stay on one line', async (t) => {
  const { state, open } = await setUp(t)
  const versions = open()
  for (let n = 0; n < 200; n++) versions.note(Buffer.alloc(32, n), { ...OLDER, name: 'a\nb' })
  t.is(open().mismatches().length, 8)
  t.ok(state.logged[0].startsWith('a?b runs'))
})

test('beside a higher protocol number, the status asks to upgrade this device', async (t) => {
  const { drive } = await setUp(t)
  const newer = { kind: 'full', name: 'desk', certificate: undefined, protocol: PROTOCOL + 1, release: '10.0' } as const
  drive.deviceVersions.note(DESK, readHello(writeHello(newer))!)
  const { verdict } = await drive.status()
  const finding = [verdict!, ...verdict!.others].find(({ code }) => code === 'upgrade')
  t.ok(finding?.text.includes('desk (dfs 10.0)'))
  t.is(finding?.advice, 'Upgrade and restart dfs on this device.')
})

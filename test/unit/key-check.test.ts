/** The printed sheet, the check of a typed key, and the reminder to do both. */
import test from 'brittle'
import { encode } from 'uqr'
import { formatKeySheet } from '../../bin/key-sheet.js'
import { Drive } from '../../lib/drive.js'
import { parseKey } from '../../lib/keys/capability.js'
import { DriveKeys } from '../../lib/keys/derive.js'
import { keyIdentifier } from '../../lib/membership/member-keys.js'
import { keyReminders } from '../../lib/membership/key-checks.js'
import { codeOf, scratchDir } from '../helpers/scratch.js'

const KINDS = ['full', 'read-only', 'storage'] as const
const keys = DriveKeys.create()
const sheet = { driveName: 'photos', driveId: keys.driveName, date: new Date(2026, 0, 2) }

test('a sheet contains a key that dfs can read back', (t) => {
  for (const kind of KINDS) {
    const text = formatKeySheet({ ...sheet, kind, key: keys.capability(kind) })
    t.alike(parseKey(text), parseKey(keys.capability(kind)))
    t.ok(['photos', keys.driveName, '2026-01-02', `${kind} key`, 'WARNING'].every((part) => text.includes(part)))
  }
})

test('a sheet fits a page, even with a long key and a long name', (t) => {
  const key = `dfs1-${'y'.repeat(160)}`
  for (const kind of KINDS) {
    const lines = formatKeySheet({ ...sheet, kind, key, driveName: 'line\n'.repeat(50) }).split('\n')
    t.ok(lines.length <= 60 && lines.every((line) => line.length <= 80))
  }
})

test('the QR code on a sheet has ink where its modules are dark', (t) => {
  const key = keys.capability()
  const lines = formatKeySheet({ ...sheet, kind: 'full', key }).split('\n')
  const top = lines.findIndex((line) => line.includes('█'))
  const isInk = (x: number, y: number) => ['▀█', '▄█'][y % 2].includes(lines[top + (y >> 1)][x + 4] ?? ' ')
  const { data } = encode(key.toUpperCase(), { ecc: 'M', border: 0 })
  t.ok(data.every((row, y) => row.every((isDark, x) => isDark === isInk(x, y))))
})

test('the reminder ends with the check of a full key, and returns if that key is no longer valid', async (t) => {
  const drive = await Drive.create(scratchDir(t))
  t.teardown(() => drive.close())
  const isReminded = async () => (await drive.status()).suggestions!.some((text) => text.includes('dfs key --check'))
  const { verdict } = await drive.status()
  const key = await drive.key('full')
  for (const wrong of [key.slice(0, -1), key.slice(0, -1) + (key.endsWith('y') ? 'b' : 'y'), keys.capability()])
    t.is(await codeOf(() => drive.checkKey(wrong)), 'KEY_INVALID')
  t.alike(await drive.checkKey(await drive.key('read-only')), { kind: 'read-only', isRecorded: false })
  t.ok(await isReminded())
  t.alike(await drive.checkKey(key.toUpperCase()), { kind: 'full', isRecorded: true })
  t.absent(await isReminded())
  t.alike((await drive.status()).verdict, verdict)
  t.is(keyReminders({ ...keyIdentifier(drive), isKeyValid: () => false }, drive).length, 1)
})

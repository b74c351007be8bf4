import test from 'brittle'
import { mkdirSync, symlinkSync, writeFileSync } from 'node:fs'
import { homedir } from 'node:os'
import { join } from 'node:path'
import { Command } from 'commander'
import { noteMinutes, parseExpiry, settingText } from '../../bin/amounts.js'
import { readBackend } from '../../bin/backend-option.js'
import { COMMANDS } from '../../bin/commands/index.js'
import { findDevice } from '../../bin/find-device.js'
import { expandHomeOptions } from '../../bin/home-options.js'
import { aboutStore } from '../../bin/own-store.js'
import { checkStorePath, pathError } from '../../bin/path-errors.js'
import { parseTime } from '../../bin/time.js'
import type { DeviceStatus } from '../../lib/api.js'
import { Drive } from '../../lib/drive.js'
import { createDevice } from '../../lib/keys/device.js'
import { encodeZ32 } from '../../lib/keys/zbase32.js'
import { similarZones, zoneSpelling } from '../../lib/placement/zones.js'
import { scratchDir } from '../helpers/scratch.js'

const COMPOSED = 'k\u00fcche'
const DECOMPOSED = 'ku\u0308che'

test('a few minutes written as m are pointed out, and M is refused', async (t) => {
  const notices: string[] = []
  const context = { quiet: false, notice: (text: string) => void notices.push(text) }
  for (const text of ['6min', '6mo', '6 months', '30m', '1h6m', '0m', 'never']) noteMinutes(context, 'retention', text)
  noteMinutes({ ...context, quiet: true }, 'retention', '6m')
  t.alike(notices, [])
  noteMinutes(context, 'retention', '6m')
  noteMinutes(context, '--at', ' 1 m ago')
  parseExpiry(context, '12m')
  t.alike(
    notices.map((text) => text.split(';')[0]),
    ['retention 6m means 6 minutes', '--at 1m means 1 minute', '--expires 12m means 12 minutes'],
  )
  t.is(settingText('retention', '6m'), '6m')
  t.is(settingText('retention', '6mo'), '180d')
  t.is(parseExpiry(context, 'Never'), null)
  await t.exception(() => settingText('retention', '6M'), /minutes or months/)
  await t.exception(() => parseExpiry(context, '6M'), /minutes or months/)
  await t.exception(() => parseTime('3M', Date.now()), /minutes or months/)
})

test('the cache of a back end is a size, not a rate', async (t) => {
  const context = { notice: () => t.fail('unexpected notice'), config: { store: 'unused' } }
  t.alike(await readBackend(context, 'disk', '2G'), { address: null, cacheBytes: 2 ** 31 })
  await t.exception(readBackend(context, 'disk', '2G/s'), /--cache/)
})

test('a zone gets the spelling that other devices have', async (t) => {
  const drive = await Drive.create(join(scratchDir(t), 'store'))
  t.teardown(() => drive.close(), { force: true })
  const other = encodeZ32(createDevice().publicKey)
  await drive.addDevice(other, 'storage', 'other')
  await drive.setConfig('replication', '2')
  await drive.setDevice((await drive.status()).device, { zone: ` ${DECOMPOSED} ` })
  const zoneAfter = async (zone: string) => {
    await drive.setDevice(other.toUpperCase(), { zone })
    return (await drive.devices()).find(({ device }) => device === other)?.placement?.zone
  }
  for (const typed of [COMPOSED, DECOMPOSED, 'K\u00dcCHE', `${COMPOSED}\u00a0`, `\u200b${COMPOSED}\r`]) {
    t.is(await zoneAfter(typed), COMPOSED, JSON.stringify(typed))
  }
  t.is(await zoneAfter('the  attic'), 'the attic')
  t.is(await zoneAfter('The Attic'), 'The Attic', 'the only device in a zone can change its spelling')
  t.is(await zoneAfter(' '), '')
})

test('similar zones that already exist stay usable, and are found', (t) => {
  t.is(zoneSpelling('Attic', ['attic', 'Attic']), 'Attic')
  t.is(zoneSpelling(COMPOSED, [DECOMPOSED]), DECOMPOSED)
  t.alike(similarZones(['cellar', 'attic', '', 'Attic ']), ['attic', 'Attic '])
  t.is(similarZones(['attic', 'attic', '', '', 'cellar']), undefined)
})

test('a device is found as people type it, or the message says why not', async (t) => {
  const rows = [
    ['abcd', DECOMPOSED, 'full'],
    ['efgh', 'desk', 'full'],
    ['ijkm', 'desk', 'full'],
    ['nopq', 'tv', 'guest'],
  ]
  const devices = rows.map(
    ([id, name, role]) => ({ device: id.repeat(13), name, role, isConnected: true }) as DeviceStatus,
  )
  const find = async (given: string) => (await findDevice({ devices: () => Promise.resolve(devices) }, given)).id
  for (const given of [COMPOSED, ' K\u00dcCHE ', 'ABCD', ' abcda\n', '\u200eabcd', 'ABCD'.repeat(13)]) {
    t.is(await find(given), devices[0].device, JSON.stringify(given))
  }
  t.is(await find('desk (ijkmijkm)'), devices[2].device)
  t.is(await find('nopq'), devices[3].device)
  t.is(await find('Y'.repeat(52)), 'y'.repeat(52), 'a full id need not be listed')
  await t.exception(find('desk'), /matches 2 devices/)
  await t.exception(find('abc'), /too short/)
  await t.exception(find('tv'), /not enrolled.*nopqnopqnopq/)
  await t.exception(find('tv (abcdabcd)'), /no device has/)
  await t.exception(find(''), /no device has/)
})

test('every option that takes a path expands ~ after an equals sign', async (t) => {
  const expanded = new Set<string>()
  for (const entry of COMMANDS) {
    const defined = new Command().command(`${entry.name} ${entry.arguments}`.trim())
    ;(await entry.load()).define(defined, COMMANDS)
    for (const command of [defined, ...defined.commands]) {
      for (const option of command.options.filter(({ required }) => required)) {
        command.setOptionValue(option.attributeName(), '~/typed')
        expandHomeOptions(command, [`${option.long}=~/typed`])
        if (command.getOptionValue(option.attributeName()) === join(homedir(), 'typed')) expanded.add(option.long!)
      }
    }
  }
  const paths =
    'chain dir except folder from-store mount new-passphrase-file passphrase-credential password-file proof tls-cert tls-key to'.split(
      ' ',
    )
  t.alike(
    [...expanded].sort(),
    paths.map((name) => `--${name}`),
  )
})

test('each value of a repeated option is expanded by itself', (t) => {
  const command = new Command().option('--except <path>').setOptionValue('except', ['~/a', '~/b'])
  expandHomeOptions(command, ['--except=~/a', '--except', '~/b'])
  t.alike(command.getOptionValue('except'), [join(homedir(), 'a'), '~/b'])
})

test('a quoted ~ in a path of the drive is a name', (t) => {
  const command = new Command().option('--to <path>').setOptionValue('to', '~/typed')
  expandHomeOptions(command, ['--to', '~/typed'])
  t.is(command.getOptionValue('to'), '~/typed')
})

test('a store that cannot be a folder is refused with the cause', async (t) => {
  const dir = scratchDir(t)
  writeFileSync(join(dir, 'file'), '')
  mkdirSync(join(dir, 'folder'))
  symlinkSync('folder', join(dir, 'link'))
  symlinkSync('unplugged', join(dir, 'dangling'))
  symlinkSync('loop', join(dir, 'loop'))
  const check = (path: string) => () => checkStorePath(join(dir, path), 'ENOTDIR')
  for (const path of ['folder', 'link', 'link/new', 'new/below']) await t.execution(check(path), path)
  for (const path of ['file', 'file/below/it']) await t.exception(check(path), /\/file is a file/)
  for (const path of ['dangling', 'dangling/below']) await t.exception(check(path), /symlink to a missing folder/)
  await t.exception(check('loop'), /too many levels/)
  await t.exception(check('x'.repeat(300)), /too long/)
})

test("system errors are explained for the user's paths, but not for files in the store", (t) => {
  t.is(pathError({ code: 'EISDIR', path: 'out' }, '/s')?.message, 'out: is a folder; give the name of a file')
  t.is(pathError({ code: 'ENOENT', path: '/s2/out' }, '/s')?.code, 'ENOENT')
  t.is(pathError({ code: 'ENOENT', path: '/s/index.db' }, '/s'), undefined)
  t.is(pathError(new TypeError('a bug'), '/s'), undefined)
})

test('a suggested command names the store, unless it describes usage or is for another device', (t) => {
  const withStore = (text: string) => aboutStore(text, '/s', ['mount', 'devices', 'sync'])
  for (const text of ['dfs devices set requires a device', 'dfs mount expects a folder', 'run dfs sync on that device'])
    t.is(withStore(text), text)
  t.is(withStore('run dfs mount while the other device is on'), 'run dfs --store /s mount while the other device is on')
})

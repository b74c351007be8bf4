/** Keys and passphrases as people paste and save them. */
import test from 'brittle'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { parseKey } from '../../lib/keys/capability.js'
import { DriveKeys } from '../../lib/keys/derive.js'
import { createDevice } from '../../lib/keys/device.js'
import { createKeyFile, openKeyFile } from '../../lib/keys/keyfile.js'
import { normalPassphrase, passphraseForms } from '../../lib/keys/passphrase-forms.js'
import { readPassphrase } from '../../lib/keys/passphrase.js'
import { decodeText, isMisread } from '../../lib/util/text.js'
import { REPOSITORY } from '../helpers/run.js'
import { codeOf, scratchDir } from '../helpers/scratch.js'

const keys = DriveKeys.fromRoot(Buffer.alloc(32, 3))
const FULL = keys.capability('full')
const READ_ONLY = keys.capability('read-only')
const cost = { passes: 1, memoryBytes: 8192 }

const utf16 = (text: string): Buffer => Buffer.from(text, 'utf16le')
const wrapped = (text: string, columns: number, end: string): string =>
  text.replace(new RegExp(`(.{${columns}})(?=.)`, 'g'), `$1${end}`)

test('a key is found in what was copied with it', (t) => {
  for (const key of [FULL, READ_ONLY]) {
    const forms = {
      'double quotes': `"${key}"`,
      'typographic quotes': `\u201c${key}\u201d`,
      'angle brackets': `<${key}>`,
      'code marks': `\`${key}\``,
      bold: `**${key}**`,
      'a label': `Key: ${key}`,
      'a label with its first letters': `my dfs1 drive: ${key}`,
      'a sentence': `The key is ${key}. Keep it safe!`,
      'words behind it': `${key} from my laptop`,
      'a command': `dfs join ${key}`,
      JSON: JSON.stringify({ kind: 'full', key }, null, 2),
      'a setting': `DFS_KEY='${key}'`,
      'a zero-width space': `${key.slice(0, 30)}\u200b${key.slice(30)}`,
      'a soft hyphen': `${key.slice(0, 30)}\u00ad${key.slice(30)}`,
      'a byte-order mark': `\ufeff${key}\r\n`,
      'a non-breaking space': `${key.slice(0, 30)}\u00a0${key.slice(30)}`,
      'another dash': key.replace('-', '\u2013'),
      'a capital': key.replace('d', 'D'),
      'two lines': wrapped(key, 40, '\n'),
      'two lines of Windows': wrapped(key, 40, '\r\n'),
      'a quoted mail': `On Monday they wrote:\n> ${wrapped(key, 40, '\n> ')}\n> bye`,
      'quoted-printable': wrapped(key, 40, '=\r\n'),
      'a long mail': `${'Hello!\n'.repeat(500)}${key}\n${'Bye!\n'.repeat(500)}`,
      'twice the same': `${key}\n${key}\n`,
    }
    for (const [name, text] of Object.entries(forms)) t.alike(parseKey(text), parseKey(key), name)
  }
})

test('what is no whole key is refused, and so are two', async (t) => {
  for (const text of [
    `"${FULL.slice(0, -1)}"`,
    `${FULL}${FULL.at(-1)}`,
    `${FULL.slice(0, 40)} ...`,
    'dfs1-...',
    'Key:',
    '',
  ])
    t.is(await codeOf(() => parseKey(text)), 'KEY_INVALID', text)
  await t.exception(() => parseKey(`full: ${FULL}\nread-only: ${READ_ONLY}`), /2 different keys/)
  await t.exception(() => parseKey(`Key: "${FULL.slice(0, -1)}"`), /63 characters/)
})

test('invalid bytes matter only inside a key', async (t) => {
  const parse = (bytes: Buffer): unknown => parseKey(decodeText(bytes))
  t.alike(parse(Buffer.from(`Schlüssel: ${FULL}\nGrüße`, 'latin1')), parseKey(FULL))
  await t.exception(() => parse(Buffer.from(`Schlüssel: ${FULL.slice(0, -1)}`, 'latin1')), /63 characters/)
  await t.exception(() => parse(Buffer.from(FULL.replace('-', '\x96'), 'latin1')), /not valid UTF-8/)
  await t.exception(() => parse(utf16(`${FULL}\r\n`)), /not valid UTF-8/)
})

test('a byte-order mark selects the encoding, and nothing is guessed', (t) => {
  const text = 'Schlüssel = ä\r\n'
  t.is(decodeText(Buffer.from(text)), text)
  t.is(decodeText(Buffer.from(`\ufeff${text}`)), text)
  t.is(decodeText(utf16(`\ufeff${text}`)), text)
  t.is(decodeText(utf16(`\ufeff${text}`).swap16()), text)
  t.ok(isMisread(decodeText(Buffer.from(text, 'latin1'))))
  t.ok(isMisread(decodeText(utf16('plain'))))
  t.is(decodeText(Buffer.alloc(0)), '')
})

test('a passphrase is the same however it was saved', async (t) => {
  const path = join(scratchDir(t), 'pass')
  const read = (bytes: Buffer | string): Promise<Buffer> => {
    writeFileSync(path, bytes)
    return readPassphrase({ from: 'file', path })
  }
  for (const words of ['correct horse', 'süßer Brei', 'пароль и ключ']) {
    const [composed, decomposed] = [words.normalize('NFC'), words.normalize('NFD')]
    const plain = normalPassphrase(Buffer.from(composed))
    const files = {
      composed,
      decomposed,
      'a byte-order mark': `\ufeff${composed}\r\n`,
      'UTF-16': utf16(`\ufeff${composed}\r\n`),
      'UTF-16, big-endian': utf16(`\ufeff${composed}\r\n`).swap16(),
      'an empty line': `${composed}\n\n`,
      'a space behind it': `${composed} \n`,
      'a non-breaking space': composed.replace(' ', '\u00a0'),
      'a zero-width space': `\u200b${composed}`,
    }
    for (const [name, bytes] of Object.entries(files))
      t.alike(normalPassphrase(await read(bytes)), plain, `${words}: ${name}`)
  }
  for (const hex of ['00fffe0a7f', 'c451937a', '20a0e4ad41a020', 'fffe00d84100', 'fffe410042', '61006200']) {
    const bytes = Buffer.from(hex, 'hex')
    t.alike(normalPassphrase(await read(bytes)), bytes, `${hex} is not text, and every byte counts`)
  }
  t.is(await codeOf(() => read(utf16('\ufeff\r\n').swap16())), 'PASSPHRASE_NEEDED', 'an empty file in UTF-16')
  t.is(await codeOf(() => read('\ufeff\r\n')), 'PASSPHRASE_NEEDED', 'an empty file with a byte-order mark')
})

test('one passphrase opens a key file, typed or from any file; earlier key files open as they did', async (t) => {
  const dir = scratchDir(t)
  const opens = (path: string, passphrase: Buffer): Promise<string> =>
    codeOf(() => openKeyFile(path, { passphrase: () => Promise.resolve(Buffer.from(passphrase)) }))
  const typed = Buffer.from('süßer Brei')
  const path = join(dir, 'new')
  await createKeyFile(path, { keys, device: createDevice(), passphrase: utf16('\ufeffsüßer Brei\r\n'), cost })
  for (const passphrase of [typed, Buffer.from('süßer Brei'.normalize('NFD')), utf16('\ufeffsüßer Brei\r\n')])
    t.is(await opens(path, passphrase), 'none')
  t.is(await opens(path, Buffer.from('susser Brei')), 'PASSPHRASE_WRONG')

  // Commit c1b247c created these key files, each with a passphrase file in a different format.
  const { sealed } = JSON.parse(readFileSync(join(REPOSITORY, 'test/fixtures/c1b247c/key-files.json'), 'utf8')) as {
    sealed: { name: string; passphrase: string; file: object }[]
  }
  for (const { name, passphrase, file } of sealed) {
    const old = join(dir, name)
    writeFileSync(old, JSON.stringify(file), { mode: 0o600 })
    t.is(await opens(old, Buffer.from(passphrase, 'base64')), 'none', `${name}, by its bytes`)
    if (name !== 'utf-16') t.is(await opens(old, typed), 'none', `${name}, typed`)
  }
})

test('a key file of release 1.2 opens with the same passphrase file, whichever Node sealed it', async (t) => {
  const dir = scratchDir(t)
  const { sealed } = JSON.parse(readFileSync(join(REPOSITORY, 'test/fixtures/passphrases/key-files.json'), 'utf8')) as {
    sealed: { name: string; node: string; passphrase: string; file: object }[]
  }
  const [path, passphraseFile] = [join(dir, 'keys'), join(dir, 'passphrase')]
  const open = (): Promise<string> =>
    codeOf(() => openKeyFile(path, { passphrase: () => readPassphrase({ from: 'file', path: passphraseFile }) }))
  for (const { name, node, passphrase, file } of sealed) {
    writeFileSync(path, JSON.stringify(file), { mode: 0o600 })
    writeFileSync(passphraseFile, Buffer.from(passphrase, 'base64'))
    t.is(await open(), 'none', `${name}, sealed with Node ${node}`)
  }
})

test('a wrong passphrase of plain letters is tried in two forms only: each takes most of a second', (t) => {
  t.is(passphraseForms(Buffer.from('correct horse')).length, 2)
})

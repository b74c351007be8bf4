/**
 * The stores of commits 2c43fe2 and 9a4394ee, in test/fixtures/COMMIT/stores.tar.xz, open intact and can be changed:
 *   desktop, laptop   one causal drive with a merged conflict; `desktop` was killed, `laptop` has a cache and pins
 *   raft              the only voter of its drive
 *   chain             a drive with a record file; numbers.proof is one of its proofs
 * All but `laptop` have the tokens and links in credentials.json. Some of those of 9a4394ee expire.
 */
import test, { type Assert } from 'brittle'
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { readFile, writeFile } from '../../lib/client/index.js'
import { Drive } from '../../lib/drive.js'
import { AccessFile } from '../../lib/gateway/access-file.js'
import { serveS3 } from '../../lib/gateway/s3/server.js'
import { serveHttp } from '../../lib/gateway/server.js'
import { sha256 } from '../../lib/util/sigv4.js'
import { ask, namesIn } from '../helpers/http.js'
import { dfs } from '../helpers/mount.js'
import { need } from '../helpers/programs.js'
import { FIXTURE_TIMES, fixtureOf, setClock, unpacked, WITH_PASSPHRASE } from '../helpers/released.js'
import { signed, type Keys } from '../helpers/s3-gateway.js'
import { scratchDir } from '../helpers/scratch.js'
import { until } from '../helpers/until.js'

const NUMBERS = Array.from({ length: 6000 }, (_, i) => `${i + 1}\n`).join('')
const CONFLICT_COPIES = {
  '2c43fe2': '/docs/notes (conflict, desktop, 2026-12-26).txt',
  '9a4394ee': '/docs/notes (conflict, desktop, 2026-12-30).txt',
}

type Release = keyof typeof CONFLICT_COPIES

interface Credentials {
  writer: string
  reader: string
  revoked: string
  s3: Keys
  link: string
  lockedLink: string
}

function credentialsOf(release: Release): Record<string, Credentials> {
  return JSON.parse(readFileSync(fixtureOf(release, 'credentials.json'), 'utf8')) as Record<string, Credentials>
}

async function textOf(drive: Drive, path: string | Buffer): Promise<string> {
  return (await readFile(drive, path)).toString()
}

/** Opens a store and checks the files that all of them have. */
async function open(t: Assert, dir: string, name: string): Promise<Drive> {
  const drive = await Drive.open(join(dir, name), WITH_PASSPHRASE)
  t.teardown(() => drive.close(), { force: true, order: -1 })
  t.is(await textOf(drive, '/numbers.txt'), NUMBERS, name)
  const { mode, mtimeMs } = await drive.stat('/numbers.txt')
  t.alike([mode & 0o777, mtimeMs], [0o640, Date.UTC(2020, 1, 3, 4, 5, 6)])
  t.is((await drive.getXattr('/numbers.txt', Buffer.from('user.tag'))).toString(), 'red')
  t.is((await drive.readlink('/docs/link')).toString(), 'notes.txt')
  t.is(await textOf(drive, Buffer.from('/docs/name\xe9', 'latin1')), 'latin\n')
  t.alike(await namesIn({ drive }, '/docs/empty'), [])
  t.alike((await drive.fsck({ data: true })).problems, [])
  return drive
}

async function checkCredentials(t: Assert, release: Release, drive: Drive, dir: string, name: string): Promise<void> {
  const { writer, reader, revoked, s3, link, lockedLink } = credentialsOf(release)[name]
  const options = {
    host: { drive, status: () => drive.status() },
    access: new AccessFile(join(dir, name), drive.keys.accessKey),
    address: '127.0.0.1:0',
    onFault: (_: unknown, error: unknown) => t.fail(String(error)),
  }
  options.access.migrate()
  t.absent(
    ['tokens.json', 'shares.json'].some((file) => existsSync(join(dir, name, file))),
    'the plain files are gone',
  )
  const [http, gateway] = [await serveHttp(options), await serveS3(options)]
  t.teardown(() => Promise.all([http.close(), gateway.close()]), { force: true, order: -2 })
  const statusOf = async (token: string, method: string, path: string): Promise<number> => {
    const question = { headers: { authorization: `Bearer ${token}` }, ...(method === 'PUT' && { body: 'put' }) }
    return (await ask(http.address, method, path, question)).status
  }
  t.is(await statusOf(reader, 'GET', '/files/docs/notes.txt'), 200, `tokens of ${name}`)
  t.is(await statusOf(reader, 'GET', '/files/numbers.txt'), 403)
  t.is(await statusOf(reader, 'PUT', '/files/docs/put'), 403)
  t.is(await statusOf(revoked, 'GET', '/files/numbers.txt'), 401)
  t.is(await statusOf(writer, 'PUT', '/files/docs/put'), 201)
  const headers = signed('GET', '/docs/put', { host: gateway.address }, sha256(''), s3)
  t.is((await ask(gateway.address, 'GET', '/docs/put', { headers })).body.toString(), 'put')

  t.is((await ask(http.address, 'GET', link)).body.toString(), NUMBERS, `links of ${name}`)
  t.is((await ask(http.address, 'GET', `${lockedLink}/files/put`)).status, 403)
  const unlocked = await ask(http.address, 'POST', lockedLink, { body: { password: 'open sesame' } })
  const cookie = unlocked.headers['set-cookie']![0].split(';')[0]
  t.is((await ask(http.address, 'GET', `${lockedLink}/files/put`, { headers: { cookie } })).body.toString(), 'put')
}

async function checkCausal(t: Assert, release: Release, dir: string, name: 'desktop' | 'laptop'): Promise<void> {
  const drive = await open(t, dir, name)
  t.alike(await namesIn({ drive }), ['docs', 'last.txt', 'log', 'numbers.txt'])
  t.is(await textOf(drive, '/log'), 'one\ntwo\nthree\n')
  t.is(await textOf(drive, '/docs/notes.txt'), 'from the laptop\n')
  const copy = CONFLICT_COPIES[release]
  t.is(await textOf(drive, copy), 'from the desktop\n')
  const conflicts = await drive.conflicts()
  t.alike(
    conflicts.map(({ aside, plain }) => [String(aside.path), String(plain?.path)]),
    [[copy, '/docs/notes.txt']],
  )
  if (name === 'laptop') {
    const paths = ['/docs', '/docs/notes.txt', '/numbers.txt', '/log']
    const pins = await Promise.all(paths.map(async (path) => (await drive.locality(path)).pinned))
    t.alike(pins, ['itself', 'below', 'itself', 'no'], 'pins stay')
    return
  }
  await checkCredentials(t, release, drive, dir, name)
  const { events } = await drive.versions('/many')
  const deletedMs = Math.min(...events.filter(({ what }) => what === 'deleted').map(({ timeMs }) => timeMs))
  await drive.restore('/many', { atMs: deletedMs - 1 })
  t.is(await textOf(drive, '/many/7.txt'), 'file 7\n', 'deleted files can be restored')
}

async function checkSingle(t: Assert, release: Release, dir: string, order: 'raft' | 'chain'): Promise<Drive> {
  const drive = await open(t, dir, order)
  t.is((await drive.status()).order.split('?')[0], order)
  t.alike(await namesIn({ drive }), ['docs', 'log', 'numbers.txt'])
  t.is(await textOf(drive, '/log'), 'one\ntwo\n')
  // The voter has to start and elect itself first.
  await until(`${order} accepts changes`, () => writeFile(drive, '/new', 'new').then(() => true))
  await checkCredentials(t, release, drive, dir, order)
  return drive
}

for (const release of ['2c43fe2', '9a4394ee'] as const) {
  test(`stores of ${release} open whole, with their tokens, links, pins and records`, async (t) => {
    need('etcd')
    setClock(t, FIXTURE_TIMES[release])
    const dir = await unpacked(t, release, 'stores.tar.xz')
    // In parallel, because a copied store waits for other devices before its first write.
    const [chain] = await Promise.all([
      checkSingle(t, release, dir, 'chain'),
      checkSingle(t, release, dir, 'raft'),
      checkCausal(t, release, dir, 'desktop'),
      checkCausal(t, release, dir, 'laptop'),
    ])
    const { data } = await chain.record({ call: 'read', name: 'visits', number: 0 })
    t.is(Buffer.from(data!, 'base64').toString().replace(/\0+$/, ''), 'ada')
  })

  test(`a proof of ${release} holds for its file alone`, async (t) => {
    const file = join(scratchDir(t), 'numbers.txt')
    for (const [content, code] of [
      [NUMBERS, 0],
      [NUMBERS.replace('17', '71'), 1],
    ] as const) {
      writeFileSync(file, content)
      t.is((await dfs(['verify', file, fixtureOf(release, 'numbers.proof')])).code, code)
    }
    writeFileSync(file, NUMBERS)
    const author = release === '2c43fe2' ? 'no signed statement of who wrote the file' : 'chain wrote the file'
    const { stdout } = await dfs(['verify', file, fixtureOf(release, 'numbers.proof')])
    t.ok(stdout.includes(author), stdout)
  })
}

/** `retention-0` and `retention-0-peer` are one drive. `dfs config set retention 0` was run on the first. */
test('stores of 9a4394ee whose history was turned off open whole', async (t) => {
  setClock(t, FIXTURE_TIMES['9a4394ee'])
  const dir = await unpacked(t, '9a4394ee', 'stores.tar.xz')
  const check = async (name: string): Promise<void> => {
    const drive = await open(t, dir, name)
    t.alike(await namesIn({ drive }), ['docs', 'log', 'numbers.txt'])
    t.is(await textOf(drive, '/log'), 'one\ntwo\nthree\n')
    t.is((await drive.config()).find((setting) => setting.name === 'retention')?.value, '0')
    t.alike(await drive.trash(), { fromMs: null, entries: [], hasMore: false })
  }
  await Promise.all(['retention-0', 'retention-0-peer'].map(check))
})

/**
 * In this store, a pinned file was saved by renaming it away while the other device was off, so its ops state their
 * basis.
 */
test('a store with an index of version 6 opens whole', async (t) => {
  const drive = await Drive.open(join(await unpacked(t, 'index-6', 'store.tar.xz'), 'store'))
  t.teardown(() => drive.close(), { force: true, order: -1 })
  t.alike([await textOf(drive, '/notes'), await textOf(drive, '/notes~')], ['second\n', 'first\n'])
  t.is((await drive.locality('/notes')).pinned, 'itself')
  t.alike((await drive.fsck({ data: true })).problems, [])
})

import test from 'brittle'
import { createToken } from '../../lib/gateway/tokens.js'
import { httpNode, type Node } from '../helpers/http.js'
import { outcomeOf, s3Node } from '../helpers/s3-gateway.js'
import { describeTree, writeFiles } from '../helpers/snapshots.js'
import { until } from '../helpers/until.js'
import { davNode, hrefsIn } from '../helpers/webdav.js'

const SNAPSHOT = '/.dfs/snapshots/s'
const FILE = `${SNAPSHOT}/docs/secret`

interface Listing {
  entries: { name: string; size: number; url: string }[]
  next: number | null
}

/** Takes a snapshot, and deletes /docs/secret afterwards. */
async function withDeletedSecret({ drive }: Pick<Node, 'drive'>): Promise<string[]> {
  await writeFiles(drive, { '/docs/secret': 'secret', '/docs/public': 'public' })
  await drive.createSnapshot('s')
  await drive.rm('/docs/secret')
  return describeTree(drive, SNAPSHOT)
}

test('REST creates, lists and removes snapshots', async (t) => {
  const node = await httpNode(t)
  await writeFiles(node.drive, { '/docs/a': 'a', '/other': 'other' })
  const created = await node.ask('POST', '/api/createSnapshot', { body: { name: 's', path: '/docs' } })
  const snapshot = created.json<Record<string, unknown>>()
  t.alike([created.status, snapshot.name, snapshot.path, snapshot.files], [200, 's', '/docs', 1])
  t.alike((await node.ask('GET', '/api/snapshots')).json(), [snapshot])
  t.is((await node.ask('GET', `/files${SNAPSHOT}/docs/a`)).body.toString(), 'a')
  t.is((await node.ask('COPY', `/files${SNAPSHOT}/docs`, { headers: { destination: '/files/back' } })).status, 201)
  t.is(await node.drive.fs.readFile('/back/a', 'utf8'), 'a')
  t.is((await node.ask('POST', '/api/createSnapshot', { body: { name: 's' } })).status, 409)
  t.is((await node.ask('POST', '/api/createSnapshot', { body: { name: 'a/b' } })).status, 400)
  t.is((await node.ask('POST', '/api/removeSnapshot', { body: { name: 's' } })).status, 200)
  t.is((await node.ask('POST', '/api/removeSnapshot', { body: { name: 's' } })).status, 404)
  t.alike(node.faults, [])
})

for (const [protocol, start, prefix] of [
  ['HTTP', httpNode, '/files'],
  ['WebDAV', davNode, ''],
] as const) {
  test(`${protocol} cannot change a snapshot`, async (t) => {
    const node = await start(t)
    const before = await withDeletedSecret(node)
    const requests = [
      ['PUT', FILE],
      ['PUT', `${SNAPSHOT}/new`],
      [protocol === 'HTTP' ? 'PUT' : 'MKCOL', `${SNAPSHOT}/folder/`],
      ['DELETE', FILE],
      ['DELETE', protocol === 'HTTP' ? '/.dfs?recursive=true' : '/.dfs'],
      ['MOVE', FILE, '/out'],
      ['MOVE', '/docs/public', FILE],
      ['COPY', '/docs/public', FILE],
      ['COPY', '/docs', `${SNAPSHOT}/copy`],
    ]
    for (const [method, path, to] of requests) {
      const headers: Record<string, string> = to ? { destination: prefix + to, overwrite: 'T' } : {}
      t.is((await node.ask(method, prefix + path, { headers })).status, 403, `${method} ${path}`)
    }
    t.alike(await describeTree(node.drive, SNAPSHOT), before)
    t.is(await node.drive.fs.readFile('/docs/public', 'utf8'), 'public')
    t.alike(node.faults, [])
  })
}

test('WebDAV does not list .dfs', async (t) => {
  const node = await davNode(t)
  await withDeletedSecret(node)
  t.alike(hrefsIn(await node.ask('PROPFIND', '/', { headers: { depth: '1' } })).sort(), ['/', '/docs/'])
})

test('S3 does not reach snapshots', async (t) => {
  const node = await s3Node(t)
  await withDeletedSecret(node)
  await node.drive.symlink(`..${SNAPSHOT}`, '/docs/link')
  for (const method of ['GET', 'PUT', 'DELETE']) t.is(outcomeOf(await node.s3(method, FILE)), 'InvalidBucketName')
  t.ok((await node.s3('GET', '/docs/link/docs/secret')).status >= 400)
  t.ok((await node.s3('PUT', '/docs/link/docs/new')).status >= 400)
})

test('a token for one folder and a link to the root do not reveal snapshots', async (t) => {
  const node = await httpNode(t)
  await withDeletedSecret(node)
  await node.drive.symlink(FILE, '/docs/link')
  const { hash } = await node.drive.chunksOf(FILE)
  const headers = { authorization: `Bearer ${createToken(node.access, { folder: '/docs', mayWrite: true }).secret}` }
  for (const path of [`/files${FILE}`, '/files/docs/link', '/api/snapshots', `/files/docs?atMs=${Date.now()}`])
    t.is((await node.ask('GET', path, { headers })).status, 403, path)
  t.is((await node.ask('GET', `/hash/${hash}`, { headers })).status, 404)
  for (const call of ['createSnapshot', 'removeSnapshot'])
    t.is((await node.ask('POST', `/api/${call}`, { headers, body: { name: 's' } })).status, 403)

  const share = async (path: string) =>
    (await node.ask('POST', '/shares', { body: { path } })).json<{ address: string }>().address
  const root = await share('/')
  t.is((await node.ask('GET', `${root}/files/docs/public`)).status, 200)
  for (const path of [`/files${FILE}`, `/files/${FILE}`, '/files/%2edfs', '/archive?path=/.dfs/snapshots'])
    t.is((await node.ask('GET', root + path)).status, 404, path)
  t.is((await node.ask('GET', `${root}/files/docs/link`)).status, 403)
  t.absent((await node.ask('GET', `${root}/archive`)).body.includes('.dfs/snapshots/s/docs/public'))
  t.is((await node.ask('GET', await share(FILE))).body.toString(), 'secret', 'the owner can share a file on purpose')
})

test('HTTP lists a folder as it was', async (t) => {
  const node = await httpNode(t)
  const { drive } = node
  await drive.setConfig('retention', '0')
  t.is((await node.ask('GET', `/files/?atMs=${Date.now()}`)).status, 400, 'history is off')
  await drive.setConfig('retention', '30d')
  drive.replica.history.grain = { ...drive.replica.history.grain, burstMs: 0 }
  await writeFiles(drive, { '/docs/a': 'old', '/docs/b': 'deleted', '/docs/sub/c': 'c' })
  await drive.createSnapshot('s')
  const atMs = Date.now() + 5
  await until('the time has passed', () => Date.now() > atMs)
  await writeFiles(drive, { '/docs/a': 'much newer', '/docs/newer': 'newer' })
  await drive.rm('/docs/b')
  await drive.rename('/docs', '/moved')

  const entries: Listing['entries'] = []
  for (let after: number | null = 0; after !== null;) {
    const page: Listing = (await node.ask('GET', `/files/docs?atMs=${atMs}&limit=2&after=${after}`)).json()
    entries.push(...page.entries)
    after = page.next
  }
  entries.sort((a, b) => a.name.localeCompare(b.name))
  t.alike(
    entries.map(({ name, size }) => `${name} ${size}`),
    ['a 3', 'b 7', 'sub 0'],
  )
  t.is((await node.ask('GET', entries[0].url)).body.toString(), 'old')
  t.is((await node.ask('GET', entries[2].url)).json<Listing>().entries[0].name, 'c')
  const root = (await node.ask('GET', `/files/?atMs=${atMs}`)).json<Listing>()
  t.alike(
    root.entries.map(({ name }) => name),
    ['docs'],
  )
  t.is((await node.ask('GET', `/files/moved?atMs=${atMs}`)).status, 404)
  t.is((await node.ask('GET', '/files/?atMs=1000')).status, 404)
  t.is((await node.ask('GET', `/files/docs?atMs=${atMs}&locality=true`)).status, 400)
})

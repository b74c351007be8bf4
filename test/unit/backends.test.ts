/**
 * Checks the back end contract (lib/store/backends/backend.ts) on each implementation: the disk, a folder, a plug-in,
 * and S3 on a real server.
 */
import test from 'brittle'
import type { Assert } from 'brittle'
import { randomBytes } from 'node:crypto'
import { cpSync, mkdirSync, readdirSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { faultOf, type Backend } from '../../lib/store/backends/backend.js'
import { FolderBackend } from '../../lib/store/backends/folder.js'
import { explained } from '../../lib/util/system-errors.js'
import { loadModule, parseAddress } from '../../lib/store/backends/load.js'
import { parseS3, S3Backend } from '../../lib/store/backends/s3.js'
import { REPOSITORY } from '../helpers/run.js'
import { KEYS, Middleman, NO_S3, S3Server } from '../helpers/s3.js'
import { linkModules } from '../helpers/modules.js'
import { codeOf, scratchDir } from '../helpers/scratch.js'

const { signal } = new AbortController()

async function keepsItsPromises(t: Assert, backend: Backend): Promise<void> {
  await backend.begin?.(signal)
  const dir = scratchDir(t)
  const bytes = randomBytes(3_000_000)
  writeFileSync(join(dir, 'segment'), bytes)
  const put = (name: string, length = bytes.length) => backend.put(name, join(dir, 'segment'), length, signal)
  const fault = (work: Promise<unknown>) => work.then(() => 'none', faultOf)
  const list = async (prefix: string) => {
    const found: Record<string, number> = {}
    for await (const object of backend.list(prefix, signal)) found[object.name] = object.bytes
    return found
  }
  t.alike(await list('aa/'), {}, 'nothing is there at first')
  await put('aa/01')
  t.ok((await backend.read('aa/01', 0, bytes.length, signal)).equals(bytes), 'the whole object')
  t.ok((await backend.read('aa/01', 1_234_567, 4321, signal)).equals(bytes.subarray(1_234_567, 1_238_888)), 'a range')
  await put('aa/02', 1000)
  await put('bb/01', 10)
  await put('aa/02', 1000)
  t.alike(await list('aa/'), { 'aa/01': bytes.length, 'aa/02': 1000 }, 'by prefix, with the bytes that were asked for')
  t.is(await fault(backend.read('aa/02', 990, 11, signal)), 'missing', 'nothing behind the end')
  t.is(await fault(backend.read('aa/03', 0, 1, signal)), 'missing')
  await backend.remove('aa/01', signal)
  await backend.remove('aa/01', signal)
  t.is(await fault(backend.read('aa/01', 0, 1, signal)), 'missing', 'removed, also twice')
  t.alike(await list(''), { 'aa/02': 1000, 'bb/01': 10 })
  const abort = new AbortController()
  abort.abort()
  await backend.put('aa/04', join(dir, 'segment'), bytes.length, abort.signal).catch(() => {})
  const left = (await list('aa/'))['aa/04']
  t.ok(left === undefined || left === bytes.length, 'an upload that was given up leaves nothing, or all')
  await backend.close?.()
}

test('the disk', (t) => keepsItsPromises(t, new FolderBackend(scratchDir(t), { isMarked: false })))

test('a folder; one that is not mounted is not taken for an empty one', async (t) => {
  const dir = join(scratchDir(t), 'nas')
  await keepsItsPromises(t, new FolderBackend(dir))
  const backend = await (await loadModule(parseAddress(pathToFileURL(dir).href))).open(pathToFileURL(dir), {})
  rmSync(join(dir, '.dfs-backend'))
  t.is(await backend.read('aa/02', 0, 1, signal).catch(faultOf), 'temporary')
  t.is(await backend.put('aa/05', join(REPOSITORY, 'package.json'), 5, signal).catch(faultOf), 'temporary')
  t.absent(readdirSync(join(dir, 'aa')).includes('05'))
})

test('a plug-in, loaded by the name of its package', async (t) => {
  const modules = join(REPOSITORY, 'dist/node_modules')
  const link = join(modules, 'dfs-backend-sqlite')
  mkdirSync(modules, { recursive: true })
  const plugin = scratchDir(t)
  cpSync(join(REPOSITORY, 'docs/examples/dfs-backend-sqlite'), plugin, { recursive: true })
  linkModules(plugin)
  rmSync(link, { force: true })
  symlinkSync(plugin, link)
  t.teardown(() => rmSync(modules, { recursive: true, force: true }), { force: true })
  const address = parseAddress(`plugin:dfs-backend-sqlite?file=${join(scratchDir(t), 'drive.db')}`)
  await keepsItsPromises(t, await (await loadModule(address)).open(address, {}))
  const missing = explained(await loadModule(parseAddress('plugin:dfs-backend-none')).catch((error: unknown) => error))
  t.is(missing?.code, 'USAGE', 'one that is not installed')
  t.ok(missing?.message.endsWith('npm install dfs-backend-none'))
  t.is(await codeOf(() => loadModule(parseAddress('plugin:../../etc'))), 'USAGE', 'a path is no package')
  t.is(await codeOf(() => loadModule(parseAddress('plugin:commander'))), 'USAGE', 'a package that is no back end')
})

test('S3, on a real server; throttled, full, and without answers', { skip: NO_S3 !== undefined }, async (t) => {
  const server = await S3Server.start(t)
  const between = await Middleman.start(t, server.url)
  const at = (prefix: string, keys = KEYS) =>
    new S3Backend(parseS3(new URL(`s3://drive/${prefix}?endpoint=${between.url}`)), keys)
  await keepsItsPromises(t, at('some/where'))
  const backend = at('')
  t.teardown(() => backend.close())
  const file = join(REPOSITORY, 'package.json')
  for (const [mood, fault] of [
    ['busy', 'temporary'],
    ['full', 'full'],
    ['loses-answers', 'temporary'],
    ['down', 'temporary'],
  ] as const) {
    between.mood = mood
    t.is(await backend.put(`cc/${mood}`, file, 100, signal).catch(faultOf), fault, mood)
    between.mood = 'good'
  }
  for (const mood of ['ahead', 'elsewhere'] as const) {
    between.mood = mood
    await backend.put(`cc/${mood}`, file, 100, signal)
    t.is((await backend.read(`cc/${mood}`, 0, 100, signal)).length, 100, `it learns from the provider: ${mood}`)
  }
  between.mood = 'good'
  await backend.put('cc/loses-answers', file, 100, signal)
  t.is((await backend.read('cc/loses-answers', 0, 100, signal)).length, 100, 'what was done unheard may be done again')
  const other = at('', { ...KEYS, secretAccessKey: 'wrong' })
  t.is(await other.read('cc/loses-answers', 0, 1, signal).catch(faultOf), 'denied', 'a wrong key')
  await other.close()
  t.is(
    await new S3Backend({ bucket: 'no-such', prefix: '', endpoint: between.url }, KEYS)
      .read('a', 0, 1, signal)
      .catch(faultOf),
    'refused',
    'no such bucket',
  )
})

test('S3: an answer without an end is given up; of an object that comes from its beginning the part is taken', async (t) => {
  const block = randomBytes(1 << 20)
  let status = 206
  const server = createServer((_request, response) => {
    response.writeHead(status, { etag: '"1"' })
    const more = () => {
      while (!response.destroyed && response.write(block)) {
        /* write until the buffer is full */
      }
    }
    response.on('drain', more)
    more()
  })
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
  const backend = new S3Backend(
    { bucket: 'drive', prefix: '', endpoint: `http://127.0.0.1:${(server.address() as AddressInfo).port}` },
    KEYS,
  )
  t.teardown(async () => {
    await backend.close()
    server.closeAllConnections()
    server.close()
  })
  t.is(await backend.read('aa/01', 0, 1000, signal).catch(faultOf), 'temporary', 'more than was asked for')
  status = 200
  t.ok((await backend.read('aa/01', 5 << 20, 1000, signal)).equals(block.subarray(0, 1000)))
  t.is(await backend.list('aa/', signal).next().catch(faultOf), 'refused', 'a list')
  status = 500
  t.is(await backend.remove('aa/01', signal).catch(faultOf), 'temporary', 'an error')
})

test('addresses of S3 that make no sense are refused', async (t) => {
  for (const text of [
    's3:///x',
    's3://key:secret@bucket',
    's3://bucket?endpoint=nas',
    's3://bucket?secret=x',
    's3://bucket/a%20b',
    'ftp://x',
    'bucket',
  ]) {
    t.is(await codeOf(() => parseS3(parseAddress(text))), 'USAGE', text)
  }
  t.alike(parseS3(new URL('s3://b/p/q/?endpoint=http://h:1/&region=eu')), {
    bucket: 'b',
    prefix: 'p/q',
    endpoint: 'http://h:1',
    region: 'eu',
  })
})

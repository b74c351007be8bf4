/** A link gives access to the shared item and reveals nothing else. */
import test from 'brittle'
import { writeFileSync } from 'node:fs'
import { createServer } from 'node:net'
import { join } from 'node:path'
import { writeFile } from '../../lib/client/whole-file.js'
import { fromMs } from '../../lib/clock.js'
import type { Drive } from '../../lib/drive.js'
import { AccessFile } from '../../lib/gateway/access-file.js'
import { MAX_EMPTY_MS } from '../../lib/gateway/link-watch.js'
import { serveHttp } from '../../lib/gateway/server.js'
import { makeCli } from '../helpers/cli.js'
import { ask, askOwn, httpNode } from '../helpers/http.js'
import { freePort } from '../helpers/ports.js'
import { put, Saver } from '../helpers/saving.js'
import { first, joined } from '../helpers/storing.js'
import { until } from '../helpers/until.js'

/** `wait` advances the clock beyond the grace period during which a shared path may be missing. */
type Change = (drive: Drive, dir: string, wait: () => void) => Promise<unknown>
const saver = (drive: Drive, dir: string) => new Saver(drive, dir, 'new')

const SAVES: Record<string, Change> = {
  'in place': (drive, dir) => saver(drive, dir).write('f'),
  'by rename, twice': async (drive, dir, wait) => {
    for (let i = 0; i < 2; i++, wait())
      await saver(drive, dir)
        .write('tmp')
        .then(() => saver(drive, dir).rename('tmp', 'f'))
  },
  'as vim does, twice': async (drive, dir, wait) => {
    const s = saver(drive, dir)
    await drive.fs.readFile(`${dir}/f`)
    for (let i = 0; i < 2; i++, wait())
      await s
        .rename('f', 'f~')
        .then(() => s.write('f'))
        .then(() => s.rm('f~'))
  },
  'by exchange': (drive, dir) =>
    saver(drive, dir)
      .write('tmp')
      .then(() => saver(drive, dir).exchange('tmp', 'f')),
  'deleted and built again': (drive, dir) => drive.rm(`${dir}/f`).then(() => put(drive, `${dir}/f`, 'new')),
}

const SUCCESSORS: Record<string, Change> = {
  removed: (drive, dir, wait) =>
    drive
      .rm(`${dir}/f`)
      .then(wait)
      .then(() => put(drive, `${dir}/f`, 'new')),
  renamed: (drive, dir, wait) =>
    drive
      .rename(`${dir}/f`, `${dir}/g`)
      .then(wait)
      .then(() => put(drive, `${dir}/f`, 'new')),
  'a folder at once': (drive, dir) => drive.rm(`${dir}/f`).then(() => drive.mkdir(`${dir}/f`)),
  'in a folder that is moved there at once': async (drive, dir, wait) => {
    await drive.mkdir(`${dir}.new`)
    await put(drive, `${dir}.new/f`, 'new')
    wait()
    await drive.rename(dir, `${dir}.old`)
    await drive.rename(`${dir}.new`, dir)
  },
  'an older file at once': async (drive, dir, wait) => {
    await put(drive, `${dir}/private`, 'new')
    for (let i = 0; i < 6; i++) wait()
    await drive.rename(`${dir}/f`, `${dir}/g`)
    await drive.rename(`${dir}/private`, `${dir}/f`)
  },
  'in a new folder at once': async (drive, dir) => {
    await drive.rename(dir, `${dir}.old`)
    await drive.mkdir(dir)
    await put(drive, `${dir}/f`, 'new')
  },
  'in a new folder': async (drive, dir, wait) => {
    await drive.rename(dir, `${dir}.old`)
    await drive.mkdir(dir)
    wait()
    await put(drive, `${dir}/f`, 'new')
  },
}

for (const where of ['here', 'on another device']) {
  test(`a link follows saves and no successor, also while the server is off: ${where}`, async (t) => {
    let nowMs = Date.now()
    const clock = { nowMs: () => nowMs, now: () => fromMs(nowMs++) }
    const desk = await first(t)
    const writer = await joined(t, desk, undefined, { clock })
    const { drive } = where === 'here' ? writer : desk
    const options = {
      host: { drive, status: () => drive.status() },
      access: new AccessFile(drive.dir, drive.keys.accessKey),
      address: '127.0.0.1:0',
      onFault: (_: string, error: unknown) => t.fail(String(error)),
    }
    const cases = Object.entries({ ...SAVES, ...SUCCESSORS })
    const links: string[] = []
    const arrived = async (mark: string) => {
      await writer.drive.mkdir(mark)
      await until('the changes have arrived', () => drive.stat(mark).catch(() => false))
    }
    for (const i of cases.keys()) await writer.drive.mkdir(`/${i}`).then(() => put(writer.drive, `/${i}/f`, 'old'))
    await arrived('/made')
    let server = await serveHttp(options)
    t.teardown(() => server.close(), { order: -1, force: true })
    for (const i of cases.keys())
      links.push(
        (await askOwn(options.access.store, 'POST', '/shares', { body: { path: `/${i}/f` } })).json<{
          address: string
        }>().address,
      )
    await server.close()
    for (const [i, [, change]] of cases.entries())
      await change(writer.drive, `/${i}`, () => {
        nowMs += 2 * MAX_EMPTY_MS
      })
    await writer.drive.sync()
    await arrived('/changed')
    server = await serveHttp(options)
    for (const [i, [title]] of cases.entries()) {
      // The old content may be served until the new content has arrived.
      const { status, body } = await until('the content has arrived', async () => {
        const answer = await ask(server.address, 'GET', links[i])
        return answer.body.toString() !== 'old' && answer
      })
      t.is(title in SAVES ? body.toString() : status, title in SAVES ? 'new' : 404, title)
    }
    const listed = (await askOwn(options.access.store, 'GET', '/shares')).json<{ endedMs: number | null }[]>()
    t.alike(
      listed.map(({ endedMs }) => endedMs === null),
      cases.map(([title]) => title in SAVES),
      'the list says which have ended',
    )
  })
}

test('a link whose path stays empty ends by itself, and does not come back with its file', async (t) => {
  const node = await httpNode(t)
  await writeFile(node.drive, '/f', 'old')
  const { address } = (await node.ask('POST', '/shares', { body: { path: '/f' } })).json<{ address: string }>()
  await node.drive.rename('/f', '/g')
  await until('it has ended', () => node.access.read().shares[0].endedMs)
  await node.drive.rename('/g', '/f')
  t.is((await node.ask('GET', address)).status, 404)
})

test('errors behind a link name nothing above it', async (t) => {
  const node = await httpNode(t)
  await node.drive.mkdir('/layoffs/party', { recursive: true })
  await writeFile(node.drive, '/layoffs/party/f', 'x')
  await node.drive.symlink('/layoffs', '/layoffs/party/up')
  const { address } = (await node.ask('POST', '/shares', { body: { path: '/layoffs/party' } })).json<{
    address: string
  }>()
  for (const path of [
    '',
    '/about',
    '/files/none',
    '/files/f/below',
    '/files/up',
    '/files/up/x',
    `/files/${'n'.repeat(300)}`,
    '/archive?path=/none',
    '/archive',
  ]) {
    const { body, headers } = await node.ask('GET', address + path)
    t.absent(`${body.toString('latin1')}${JSON.stringify(headers)}`.includes('layoffs'), path.slice(0, 20))
  }
})

test('links work after a restart, until HTTP is turned off', async (t) => {
  const cli = makeCli(t)
  const port = await freePort()
  const restart = async () => {
    await cli.ok('stop')
    await cli.serve()
  }
  const status = async () => JSON.parse(await cli.ok('status', '--json')) as { http: string | null; warnings: string[] }
  await cli.ok('create')
  writeFileSync(join(cli.dir, 'plans'), 'plans')
  await cli.ok('put', 'plans', '/')
  await cli.serve()
  await cli.ok('http', 'on', String(port), '--public-url', 'https://nas.example/drive')
  const { url } = JSON.parse(await cli.ok('share', '/plans', '--json')) as { url: string }
  t.ok(url.startsWith('https://nas.example/drive/s/'))
  await restart()
  await until('HTTP is served again', async () => (await status()).http)
  t.is((await ask(`127.0.0.1:${port}`, 'GET', new URL(url).pathname)).body.toString(), 'plans')
  t.is((await ask(`127.0.0.1:${port}`, 'GET', '/files/plans')).status, 401, 'with its settings')

  await cli.ok('stop')
  const other = createServer()
  await until(
    'the port is free',
    () =>
      new Promise<boolean>((resolve) =>
        other.once('error', () => resolve(false)).listen(port, '127.0.0.1', () => resolve(true)),
      ),
  )
  t.teardown(() => void other.close(), { force: true })
  await cli.serve()
  await until('the status warns that the port is taken', async () =>
    (await status()).warnings.some((text) => text.startsWith('share links do not work')),
  )
  other.close()

  await cli.ok('http', 'off')
  await restart()
  const { stdout, stderr } = await cli.dfs(['share', '--list'])
  t.ok(stdout.includes(url) && stderr.includes('the HTTP server is off'))
  t.is((await status()).http, null)
})

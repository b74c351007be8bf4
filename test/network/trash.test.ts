/** The trash as users meet it: real programs on mounts, two devices, the command line and REST. */
import test from 'brittle'
import { randomBytes } from 'node:crypto'
import { existsSync } from 'node:fs'
import { joinDrive, TestDevice } from '../helpers/devices.js'
import { Group } from '../helpers/group.js'
import { httpNode } from '../helpers/http.js'
import { LinkedDrive } from '../helpers/linked-drive.js'
import { errnoOf } from '../helpers/refused.js'
import { shell, sleep } from '../helpers/run.js'
import { until } from '../helpers/until.js'

interface Listing {
  entries: { path: string; files: number; deviceName: string }[]
}

const contents = (cwd: string): Promise<string> =>
  shell(`find . -printf '%P %y %m %l\\n' | sort; find . -type f -exec sha256sum {} + | sort`, { cwd })

test('rm -rf and git clean on one device are undone on another', async (t) => {
  const [a, b] = [new TestDevice(t, 'anna'), new TestDevice(t, 'bert')]
  await a.mount()
  await a.ok('config', 'set', 'retention', '30d')
  await joinDrive(a, b)
  await b.mount()
  const sh = (script: string): Promise<string> =>
    shell(script, { cwd: a.dir, env: { ...process.env, HOME: a.scratch, GIT_CONFIG_NOSYSTEM: '1' } })
  await sh(`mkdir -p photos/2025 repo; head -c 200000 /dev/urandom > photos/2025/a.jpg; ln -s 2025/a.jpg photos/best
    cd repo; git init -q --template=; echo 1 > tracked; git add .; git -c user.name=a -c user.email=a@b commit -qm one
    mkdir drafts; echo draft > drafts/one; echo notes > notes`)
  const before = await contents(a.dir)
  await sh('git -C repo clean -fdq; rm -rf photos')
  await until('bert sees the deletion', () => !existsSync(b.path('photos')))

  const { entries } = await b.json<Listing>('trash')
  const expected = ['/photos 2 anna', '/repo/drafts 1 anna', '/repo/notes 1 anna']
  t.alike(entries.map((e) => `${e.path} ${e.files} ${e.deviceName}`).sort(), expected)
  t.ok(/^[\d-]+ [\d:]+ {2}\/photos\/ {2}2 files, 195 KiB {2}anna\n$/.test(await b.ok('trash', b.path('photos'))))
  t.ok((await b.ok('log', '-r', '/')).includes('deleted   /photos/2025/a.jpg'))
  await b.ok('restore', b.path('photos'))
  await b.ok('restore', '/repo')
  t.is(await contents(b.dir), before)
  await until('anna has it back', async () => (await contents(a.dir).catch(() => '')) === before)
})

test('a deletion is listed and undone while another device is away', async (t) => {
  const a = await LinkedDrive.create(t)
  await a.drive.setConfig('retention', '30d')
  await a.drive.mkdir('/d')
  for (const path of ['/d/one', '/d/two', '/edited']) await a.write(path, Buffer.from(path))
  const b = await a.join(t)
  await b.has('/edited')
  await b.disconnect()
  await a.drive.rm('/d', { recursive: true })
  await a.drive.rm('/edited')
  await b.write('/edited', Buffer.from('meanwhile'))
  await a.restart()
  const listed = async (): Promise<string[]> =>
    (await a.drive.trash('/', { all: true })).entries.map((e) => `${e.path.toString()} ${e.files}`)
  t.alike(await listed(), ['/edited 1', '/d 2'])
  t.is((await a.drive.versions('/', { recursive: true, limit: 1 })).events[0].what, 'deleted')
  t.is((await a.drive.undelete('/d')).files, 2)

  await a.connect()
  await b.connect(a)
  await Promise.all([a.hears(b), b.hears(a)])
  await b.has('/d/two', Buffer.from('/d/two'))
  await a.has('/edited', Buffer.from('meanwhile'))
  t.alike(await listed(), ['/d 2'], 'the edit has overruled the other deletion')
})

test('contents that only a disconnected device has are not restored by mistake', async (t) => {
  const a = await LinkedDrive.create(t)
  await a.drive.setConfig('retention', 'auto')
  const b = await a.join(t, { cacheBytes: 16 << 20 })
  const content = randomBytes(1 << 20)
  await a.drive.mkdir('/d')
  await a.write('/d/file', content)
  await sleep(5)
  const atMs = Date.now()
  await sleep(5)
  await a.drive.rm('/d', { recursive: true })
  await b.hears(a)
  await until('the deletion is final', () => {
    b.drive.tree.rows.flush()
    return b.drive.chunks.spare.totals.elsewhere > 0
  })
  await b.disconnect()
  t.is(await errnoOf(b.drive.undelete('/d')), 'EIO')
  t.is(await errnoOf(b.drive.restore('/d', { atMs })), 'EIO')
  t.is(await errnoOf(b.drive.stat('/d')), 'ENOENT')
  await b.connect(a)
  await until('the other device answers', () => b.drive.undelete('/d').catch(() => false))
  t.ok((await b.read('/d/file')).equals(content))
})

test('REST lists the trash and undoes a deletion', async (t) => {
  const node = await httpNode(t)
  await node.drive.setConfig('retention', '30d')
  await node.drive.fs.writeFile('/file', 'text')
  await node.drive.rm('/file')
  t.is((await node.ask('GET', '/api/trash?all=true')).json<Listing>().entries[0].path, '/file')
  const log = await node.ask('GET', '/api/versions?path=/&recursive=true')
  t.ok(log.json<{ events: { what: string }[] }>().events.some((event) => event.what === 'deleted'))
  t.is((await node.ask('POST', '/api/undelete', { body: { path: '/file' } })).json<{ files: number }>().files, 1)
  t.is((await node.ask('POST', '/api/undelete', { body: { path: '/never' } })).status, 404)
})

test('a write-ahead log comes back unless its database was written later, whatever the times say', async (t) => {
  const group = await Group.of(t, ['anna', 'bert'])
  const [a, b] = group.drives
  const write = async (path: string, year: number): Promise<void> => {
    await a.fs.writeFile(path, String(year))
    await a.fs.utimes(path, new Date(year, 0), new Date(year, 0))
    await group.settled()
  }
  for (const dir of ['/needed', '/outdated']) {
    await a.mkdir(dir)
    await a.fs.writeFile(`${dir}/db-wal`, 'log')
    await write(`${dir}/db`, 2099)
    await b.rm(`${dir}/db-wal`)
    await group.settled()
    if (dir === '/outdated') await write(`${dir}/db`, 2001)
    await b.rm(dir, { recursive: true })
    await group.settled()
    await b.undelete(dir)
    t.alike((await b.fs.readdir(dir)).sort(), dir === '/needed' ? ['db', 'db-wal'] : ['db'])
  }
})

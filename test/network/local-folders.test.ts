/** Local folders on a drive with several devices. */
import { cpSync, existsSync, readdirSync, readFileSync, statfsSync, writeFileSync } from 'node:fs'
import test from 'brittle'
import type { LocalPatterns } from '../../lib/api.js'
import { Client } from '../../lib/client/client.js'
import { TestDevice, twoDevices } from '../helpers/devices.js'
import { Household } from '../helpers/household.js'
import { localPaths, readLocal } from '../helpers/local-folders.js'
import { need } from '../helpers/programs.js'
import { shell } from '../helpers/run.js'
import { scratchDir } from '../helpers/scratch.js'
import { writeFiles } from '../helpers/snapshots.js'
import { until } from '../helpers/until.js'

const PROJECT = `
  mkdir package app; echo '{"name":"dep","version":"1.0.0"}' >package/package.json; echo 1 >package/inside.js
  tar -czf app/dep.tgz package; rm -r package; cd app
  echo '{"dependencies":{"dep":"file:dep.tgz"}}' >package.json; echo node_modules >.gitignore
  echo '{"lockfileVersion":3,"packages":{"":{"dependencies":{"dep":"file:dep.tgz"}},
    "node_modules/dep":{"version":"1.0.0","resolved":"file:dep.tgz"}}}' >package-lock.json
  git init -q --template=; git add .`

function sh(device: TestDevice, script: string): Promise<string> {
  const npm = { npm_config_offline: 'true', npm_config_audit: 'false', npm_config_update_notifier: 'false' }
  return shell(script, { cwd: device.dir, env: { PATH: process.env.PATH, HOME: device.scratch, ...npm } })
}

async function withClient<T>(device: TestDevice, use: (client: Client) => Promise<T>): Promise<T> {
  const client = (await Client.connect(device.store))!
  return use(client).finally(() => client.close())
}

test('npm ci, git clean and rm -rf on two devices leave local folders out of the log', async (t) => {
  need('git')
  const [a, b] = await twoDevices(t)
  const added = await a.json<LocalPatterns>('local', 'add', 'node_modules')
  t.alike(added, { patterns: ['node_modules'] })
  await sh(a, `${PROJECT}; touch ../ready`)
  await until('the project has arrived', () => existsSync(b.path('ready')))

  // Every name that a device adds to its log takes an inode number.
  const inodesLeft = () => [a, b].map(({ dir }) => statfsSync(dir).ffree)
  const before = inodesLeft()
  await Promise.all([a, b].map((device) => sh(device, 'cd app; npm ci; test -f node_modules/dep/inside.js')))
  t.is(await sh(a, 'cd app; git clean -xfd'), 'Removing node_modules/\n')
  t.ok(existsSync(b.path('app/node_modules/dep/inside.js')), 'the other device keeps its own')
  await sh(a, 'mkdir -p app/node_modules/dep; touch app/node_modules/dep/inside.js')
  t.alike(inodesLeft(), before)
  t.ok(
    /All shared files[^]*Local only: +1 folder \(3 files, /.test(
      await until('b is up to date', async () => {
        const text = await b.ok('status')
        return text.startsWith('Up to date') && text
      }),
    ),
  )

  await sh(a, 'rm -rf app')
  await until('the project is gone', () => !existsSync(b.path('app')))
  const log = JSON.stringify(
    await withClient(b, async (client) => {
      const { events } = await client.versions('/', { recursive: true, limit: 10_000 })
      return events.map(({ path }) => path.toString())
    }),
  )
  t.ok(log.includes('package-lock.json') && !log.includes('node_modules'))
  t.alike(await withClient(a, localPaths), [])
  t.ok(/orphaned +\/app\/node_modules\n/.test(await b.ok('local')))
  await sh(a, 'mkdir app')
  await until('the local folder is back with its parent', () => existsSync(b.path('app/node_modules/dep/inside.js')))
  for (const command of ['ls', 'cat', 'log', 'pin']) {
    const { code, stderr } = await b.dfs([command, b.path('app/node_modules/dep/inside.js')])
    t.ok(code !== 0 && stderr.includes('/app/node_modules is a local folder'), `${command}: ${stderr}`)
  }
  await sh(a, 'rmdir app')
  await until('it is an orphan again', async () => (await b.ok('local')).includes('orphaned'))
  await b.ok('local', 'move', b.path('app/node_modules'), b.path('kept'))
  t.is(readFileSync(b.path('kept/dep/inside.js'), 'utf8'), '1\n')

  await b.ok('local', 'share', b.path('kept'))
  await until('the shared folder has arrived', () => existsSync(a.path('kept/dep/inside.js')))
  const asked = await a.dfs(['local', 'make', '/kept'])
  t.ok(asked.code === 2 && /3 files.* deleted .* on bert.*--yes/.test(asked.stderr), 'make says who loses what')
  await a.ok('local', 'make', '/kept', '--yes')
  writeFileSync(a.path('kept/private'), '')
  await until('the folder has left the other device', () => readdirSync(b.dir).join() === 'ready')

  const removal = await a.dfs(['rm', '-r', a.path('kept')])
  t.ok(removal.code !== 0 && removal.stderr.includes('is a local folder'), removal.stderr)

  const refused = await a.dfs(['discard', '--yes'])
  t.ok(refused.code !== 0 && /local folder \/kept \(4 files.*--delete-local/.test(refused.stderr))
  t.ok(existsSync(a.path('kept/private')))
  const { code, stderr } = await a.dfs(['discard', '--yes', '--delete-local'])
  t.ok(code === 0 && stderr.includes('/kept') && !existsSync(a.store), stderr)
})

test('local folders follow directories that are merged, or recreated by a resync', async (t) => {
  const household = new Household(t)
  const devices = [await household.add('desk'), await household.add('laptop')]
  const [desk, laptop] = devices
  for (const [i, device] of devices.entries()) {
    if (i === 0) await household.leave(laptop)
    else await household.leave(desk).then(() => household.comeBack(laptop))
    await writeFiles(device.drive, { '/p/d/file': String(i), [`/p/from-${i}`]: '' })
    await device.drive.makeLocal('/p/d')
    await device.drive.addLocalPatterns([`pattern-${i}`])
  }
  await household.comeBack(desk)
  for (const [i, { drive }] of devices.entries()) {
    await until('the directories are merged', async () => (await drive.localFolders()).patterns.length === 2)
    t.alike(await localPaths(drive), ['/p/d'])
    t.is(await readLocal(drive, '/p/d', 'file'), String(i))
  }

  await household.setAside(desk, await household.leave(laptop), { isForced: true })
  await household.leave(desk)
  await household.comeBack(laptop)
  await writeFiles(laptop.drive, { '/new/d/file': 'made while away' })
  await laptop.drive.makeLocal('/new/d')
  await laptop.drive.rename('/new', '/renamed')
  await household.leave(laptop)
  await household.comeBack(desk)
  await household.comeBack(laptop, { resyncs: true })
  await until('both are attached', async () => (await localPaths(laptop.drive)).join() === '/p/d,/renamed/d')
  t.is(await readLocal(laptop.drive, '/renamed/d', 'file'), 'made while away')
})

test('a restored store keeps its local folders out of directories that have the same numbers', async (t) => {
  const household = new Household(t)
  const [desk, laptop] = [await household.add('desk'), await household.add('laptop')]
  await writeFiles(laptop.drive, { '/shared/d/file': 'older' })
  await laptop.drive.makeLocal('/shared/d')
  await household.leave(laptop)
  const copy = scratchDir(t)
  cpSync(laptop.dir, copy, { recursive: true })
  await household.comeBack(laptop)
  for (let n = 0; n < 10; n++) await laptop.drive.mkdir(`/public-${n}`)
  await household.leave(laptop)
  await household.leave(desk)

  cpSync(copy, laptop.dir, { recursive: true })
  await laptop.start()
  laptop.drive.replica.localLog.caughtUp()
  for (const name of ['a', 'b', 'c']) {
    await writeFiles(laptop.drive, { [`/${name}/d/file`]: name })
    await laptop.drive.makeLocal(`/${name}/d`)
  }
  await laptop.stop()
  await household.comeBack(desk)
  await household.comeBack(laptop, { resyncs: true })
  const expected = '/a/d,/b/d,/c/d,/shared/d'
  await until('all are in place', async () => (await localPaths(laptop.drive)).join() === expected)
  for (const name of ['a', 'b', 'c']) t.is(await readLocal(laptop.drive, `/${name}/d`, 'file'), name)
})

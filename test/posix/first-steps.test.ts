/** A new user's first commands, in a different order from the manual's. */
import test, { type Assert } from 'brittle'
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { makeCli, type Cli } from '../helpers/cli.js'
import { run } from '../helpers/run.js'

function setUp(t: Assert): Cli & { mnt: string } {
  const cli = makeCli(t)
  const mnt = join(cli.dir, 'mnt')
  t.teardown(
    async () => {
      await cli.dfs(['stop', '--lazy'])
      await run('umount', ['-l', mnt])
    },
    { force: true, order: 1 },
  )
  return { ...cli, mnt }
}

test('mount, then join: the empty drive makes room, one with files stays', async (t) => {
  const { ok, fails, dir, store, mnt } = setUp(t)
  const other = ['--store', join(dir, 'other')]
  await ok(...other, 'create')
  const key = (await ok(...other, 'key')).trim()
  await ok('mount', mnt)
  const daemon = readFileSync(join(store, 'lock.pid'), 'utf8').trim()
  t.is((await fails('join', `${key}y`))[0], 6)
  t.ok(existsSync(join(store, 'keys')), 'a wrong key changes nothing')

  const said = await ok('join', key)
  t.ok(said.includes(`${store}-before-join`) && said.includes(`dfs mount ${mnt}`), said)
  t.absent(existsSync(`/proc/${daemon}/fd/0`), 'the daemon of the empty drive has ended')
  t.ok(existsSync(join(`${store}-before-join`, 'keys')))
  t.is((await fails('ls'))[0], 7, 'the drive of the key comes with the first mount')

  await ok(...other, 'mkdir', '/photos')
  const [code, message] = await fails(...other, 'join', key)
  t.is(code, 1)
  t.ok(
    message.includes('a drive already exists') && message.includes(`dfs --store ${join(dir, 'other-2')} join KEY`),
    message,
  )
  t.alike(
    readdirSync(dir).filter((name) => name.startsWith('other')),
    ['other'],
  )
})

test('stop returns when the process has ended; help and version are commands, too', async (t) => {
  const { ok, dfs, store, mnt } = setUp(t)
  await ok('mount', mnt)
  const daemon = readFileSync(join(store, 'lock.pid'), 'utf8').trim()
  await ok('stop')
  t.absent(existsSync(`/proc/${daemon}`))
  t.is(await ok('help', 'ls'), await ok('ls', '--help'))
  t.is(await ok('version'), await ok('--version'))
  t.ok((await dfs(['help', 'all'])).stdout.includes('Examples:'))
})

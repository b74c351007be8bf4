/** How the voters of a drive with --order raft change over its lifetime. Run with npm run test:long -- order/. */
import test from 'brittle'
import { existsSync, mkdirSync, readdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { QuorumStatus } from '../../lib/api.js'
import { joinDrive, TestDevice } from '../helpers/devices.js'
import { HAS_ETCD } from '../helpers/etcd.js'
import { IS_LONG } from '../helpers/long.js'
import { until } from '../helpers/until.js'

test(
  'a storage device votes; most voters are lost for good, and one that is left goes on',
  { skip: !HAS_ETCD || !IS_LONG },
  async (t) => {
    const [a, b, keeper] = ['anna', 'bert', 'carl'].map((name) => new TestDevice(t, name))
    await a.ok('create', '--order', 'raft')
    await a.mount()
    await joinDrive(a, b)
    await b.mount()
    await joinDrive(a, keeper, 'storage')
    keeper.start('serve', '--no-fork')
    const { device } = await until('the storage device is met', async () =>
      (await a.devices()).find((d) => d.name === 'carl'),
    )
    await a.ok('devices', 'add', device, '--role', 'storage')
    t.is((await a.json<QuorumStatus>('quorum', 'anna', 'bert', 'carl')).mayLose, 1)
    t.ok((await keeper.status()).quorum?.voters.length === 3, 'the storage device knows who votes')
    mkdirSync(b.path('before'))
    const early = await a.dfs(['quorum', 'rebuild', '--force'])
    t.is(early.code, 2, 'not while a majority is connected')

    await b.crash()
    await keeper.crash()
    await until('it is noticed', async () => (await a.status()).quorum?.mayLose === null)
    await a.ok('quorum', 'rebuild', '--force')
    await until('changes go on', () => {
      mkdirSync(a.path('after'))
      return true
    })
    t.alike(readdirSync(a.dir), ['after', 'before'])
    await b.ok('unmount', '--lazy', b.dir)
    await b.mount()
    await until('who comes back takes part', () => {
      mkdirSync(b.path('back'))
      return true
    })
    t.alike(
      (await a.json<QuorumStatus>('quorum')).voters.map((v) => v.name),
      ['anna'],
    )
    t.is((await a.json<QuorumStatus>('quorum', 'anna', 'bert')).voters.length, 2, 'and may vote again')

    // This wrapper runs etcd only when the socket that leads to the other member accepts a connection. The other device
    // is down, so the daemon has to open that socket without hearing from either member. Like etcd, the wrapper retries,
    // because the network thread opens the socket while the member starts.
    const program = join(b.scratch, 'etcd')
    writeFileSync(
      program,
      `#!/bin/sh
    [ "$1" = --version ] || "${process.execPath}" -e '
      const { connect } = require("node:net"), { writeFileSync } = require("node:fs")
      const attempt = () => connect("peer.${(await a.status()).device}:1")
        .on("connect", () => process.exit(writeFileSync("found", ""))).on("error", () => setTimeout(attempt, 100))
      attempt()'
    exec etcd "$@"\n`,
      { mode: 0o755 },
    )
    b.env.DFS_ETCD = program
    await b.crash()
    await a.crash()
    await b.ok('unmount', '--lazy', b.dir)
    await b.mount()
    await until('a member that starts can reach the others', () => existsSync(join(b.store, 'quorum/found')))
  },
)

/** How the voters of a drive with --order raft change over its lifetime. Run with npm run test:order. */
import test from 'brittle'
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { QuorumStatus } from '../../lib/api.js'
import { joinDrive, TestDevice } from '../helpers/devices.js'
import { HAS_ETCD } from '../helpers/etcd.js'
import { IS_LONG } from '../helpers/long.js'
import { until } from '../helpers/until.js'

const MINUTE_MS = 60_000

test(
  'a storage device votes; most voters are lost for good, and one that is left goes on',
  {
    skip: !HAS_ETCD || !IS_LONG,
    timeout: 5 * MINUTE_MS,
  },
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

    // This wrapper checks that the other member is reachable, and then runs etcd. The socket of the lost voter still
    // exists, but nothing listens on it.
    const program = join(b.scratch, 'etcd')
    writeFileSync(
      program,
      `#!/bin/sh
    [ "$1" = --version ] || "${process.execPath}" -e '
      const { connect } = require("node:net"), { writeFileSync } = require("node:fs")
      connect("peer.${(await a.status()).device}:1")
        .on("connect", () => process.exit(writeFileSync("found", "yes"))).on("error", () => writeFileSync("found", "no"))'
    exec etcd "$@"\n`,
      { mode: 0o755 },
    )
    b.env.DFS_ETCD = program
    await b.crash()
    await b.ok('unmount', '--lazy', b.dir)
    await b.mount()
    t.is(
      await until('its member starts', () => readFileSync(join(b.store, 'quorum/found'), 'utf8')),
      'yes',
      'a member that starts can reach the others',
    )
  },
)

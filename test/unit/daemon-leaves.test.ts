/**
 * Before a daemon exits, it hands over the data that only this device has. These tests cover which callers wait for
 * that, for how long, and what happens to a mount that is requested meanwhile.
 */
import test, { type Assert } from 'brittle'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import type { HandOverOptions, OnlyHere } from '../../lib/api.js'
import { Client } from '../../lib/client/client.js'
import { logPath, socketPath } from '../../lib/config.js'
import { Drive } from '../../lib/drive.js'
import { Daemon } from '../../lib/service/daemon.js'
import { DaemonLog } from '../../lib/service/log.js'
import type { Mounted } from '../../lib/service/mounts.js'
import { scratchDir } from '../helpers/scratch.js'

const FILM: OnlyHere = { files: 1, bytes: 9, paths: [Buffer.from('/film')], changes: 2, connected: 1 }

/** Starts a daemon whose `handOver` returns `world.left` once `world.gate` resolves or the call is aborted. */
async function start(t: Assert, lifetime: 'while-mounted' | 'until-stopped' = 'while-mounted') {
  const store = join(scratchDir(t), 'store')
  const drive = await Drive.create(store)
  const asked: (HandOverOptions & { isStopped?: boolean })[] = []
  const world = { left: FILM, gate: Promise.resolve() }
  drive.handOver = async (options = {}, onProgress) => {
    const one: (typeof asked)[number] = options
    asked.push(one)
    onProgress?.({ phase: 'sending', done: 1, total: 9, unit: 'bytes' })
    await Promise.race([
      world.gate,
      new Promise<void>((resolve) =>
        options.signal?.addEventListener('abort', () => {
          one.isStopped = true
          resolve()
        }),
      ),
    ])
    return world.left
  }
  const ends: (() => void)[] = []
  const mounter = {
    async mount(): Promise<Mounted> {
      let end!: () => void
      const closed = new Promise<void>((resolve) => (end = resolve))
      ends.push(end)
      return { closed, unmount: async () => end(), abandon() {}, abort: end }
    },
    holders: async () => [],
  }
  const daemon = await Daemon.start({
    drive,
    mounter,
    socket: socketPath(store),
    log: new DaemonLog(logPath(store)),
    lifetime,
  })
  t.teardown(() => daemon.shutdown('the test is over'), { force: true })
  const client = (await Client.connect(store))!
  t.teardown(() => client.close(), { force: true, order: -1 })
  const mount = (dir: string) => client.mount({ dir, driver: 'fake', options: [] })
  return { store, daemon, client, mount, asked, world, ends }
}

test('an unmount that ends it waits as long as it may, shows how far it is, and says what is left', async (t) => {
  const { daemon, client, mount, asked } = await start(t)
  await mount('/a')
  await mount('/b')
  t.alike(await client.unmount('/a', { waitMs: 5000 }), { ended: false })
  t.is(asked.length, 0, 'the daemon goes on, and gives as it always does')
  const seen: number[] = []
  const answer = await client.unmount('/b', { waitMs: 5000, onProgress: ({ done }) => seen.push(done) })
  t.alike(answer, { ended: true, onlyHere: FILM })
  t.alike(seen, [1])
  await daemon.closed
  t.alike(
    asked.map(({ limitMs }) => limitMs),
    [5000],
    'once',
  )
})

test('ctrl-C ends the waiting, and the daemon as well', async (t) => {
  const { daemon, client, mount, asked, world } = await start(t)
  world.gate = new Promise(() => {})
  await mount('/a')
  const interrupt = new AbortController()
  const answer = await client.unmount('/a', {
    waitMs: 60_000,
    signal: interrupt.signal,
    onProgress: () => interrupt.abort(),
  })
  t.alike([answer.ended, answer.onlyHere?.files, asked[0].isStopped], [true, 1, true])
  await daemon.closed
})

test('a mount that comes meanwhile keeps it running', async (t) => {
  const { store, client, mount, asked, world, ends, daemon } = await start(t)
  world.gate = new Promise(() => {})
  await mount('/a')
  ends[0]() // umount(8)
  while (asked.length === 0) await sleep(5)
  t.ok(asked[0].limitMs! <= 10_000, 'nobody has said that it may take long')
  t.alike(await mount('/b'), { dir: '/b', already: false })
  t.ok(asked[0].isStopped)
  await sleep(50)
  t.alike(
    (await client.status()).mountpoints.map(({ dir }) => dir),
    ['/b'],
  )
  world.gate = Promise.resolve()
  await daemon.shutdown('SIGTERM')
  t.is(asked.length, 2, 'and it gives what was written since when it ends')
  t.is(await Client.connect(store), undefined)
})

test('dfs stop and signals give as well; others have all: nothing is said', async (t) => {
  const stopped = await start(t, 'until-stopped')
  stopped.world.left = { ...FILM, files: 0, bytes: 0, paths: [], changes: 0 }
  await stopped.mount('/a')
  t.alike(await stopped.client.unmount('/a', { waitMs: 1 }), { ended: false })
  t.alike(await stopped.client.stop({ waitMs: 7000 }), {})
  await stopped.daemon.closed
  t.alike(
    stopped.asked.map(({ limitMs }) => limitMs),
    [7000],
  )

  const killed = await start(t, 'until-stopped')
  await killed.daemon.shutdown('SIGTERM')
  t.is(killed.asked.length, 1)
  t.ok(killed.asked[0].limitMs! <= 10_000 && killed.asked[0].stallMs! <= 3000)
})

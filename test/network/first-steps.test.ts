/** Steps that follow each other when a person works through the guide. */
import test from 'brittle'
import { readdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { makeCli } from '../helpers/cli.js'
import { freePort } from '../helpers/ports.js'
import { until } from '../helpers/until.js'

test('a server moves to another host on the same port', async (t) => {
  const cli = makeCli(t)
  await cli.ok('create')
  await cli.serve()
  const port = await freePort()
  // The second address is the first one's socket again, as 0.0.0.0 would be, without leaving the loopback interface.
  for (const host of ['127.0.0.1', '[::ffff:127.0.0.1]', '127.0.0.1'])
    t.ok((await cli.ok('http', 'on', `${host}:${port}`)).includes(`:${port}`), host)
})

test('a mount from a storage device alone shows all files when the command returns', async (t) => {
  const [desk, box, fresh] = [makeCli(t), makeCli(t), makeCli(t)]
  const port = String(await freePort())
  const peer = ['--peer', `127.0.0.1:${port}`]
  await desk.ok('create')
  const key = (await desk.dfs(['key'])).stdout.trim()
  await box.ok('join', (await desk.dfs(['key', '--storage'])).stdout.trim())
  await box.serve('--port', port)
  await desk.serve(...peer)
  const boxStatus = async () => JSON.parse(await box.ok('status', '--json')) as { device: string; snapshot: unknown }
  await until('the box has a snapshot', async () => Boolean((await boxStatus()).snapshot))
  await desk.ok('devices', 'add', (await boxStatus()).device, '--role', 'storage')
  writeFileSync(join(desk.dir, 'late'), 'written after the snapshot')
  await desk.ok('put', 'late', '/')
  await desk.ok('sync', '--acks', '1')
  await desk.ok('stop')

  await fresh.ok('join', key, ...peer)
  t.teardown(() => fresh.dfs(['stop', '--no-wait']), { force: true })
  const { code, stderr } = await fresh.dfs(['mount', 'drive'])
  t.alike(readdirSync(join(fresh.dir, 'drive')), ['late'])
  t.is(code, 0)
  t.absent(stderr.includes('cannot send'), 'the box is not called useless')
})

/** `dfs join --from-store`: the drive's key gets the files out of a store without a usable key file. */
import test, { type Assert } from 'brittle'
import { spawn } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { promises as fs, readdirSync } from 'node:fs'
import { join } from 'node:path'
import { DFS } from '../helpers/cli.js'
import { sameTree, TestDevice, twoDevices } from '../helpers/devices.js'
import { need } from '../helpers/programs.js'
import { must, shell } from '../helpers/run.js'
import { scratchDir } from '../helpers/scratch.js'

const digestOf = (cwd: string) => shell("find . -type f ! -name 'lock.*' | sort | xargs md5sum", { cwd })

const rescue = (to: TestDevice, from: TestDevice, input: string, ...options: string[]) =>
  to.dfs(['join', '-', '--from-store', from.store, ...options], { input })

async function mountedCopy(t: Assert, of: TestDevice, key: string): Promise<TestDevice> {
  const copy = new TestDevice(t, 'copy')
  const { code, stderr } = await rescue(copy, of, key)
  t.is(code, 0, stderr)
  await copy.mount()
  return copy
}

for (const order of ['causal', 'chain', 'raft']) {
  test(`${order}: all that was synced before a crash is rescued, and the source is unchanged`, async (t) => {
    if (order === 'raft') need('etcd')
    const desk = new TestDevice(t, 'desk')
    const [large, lines] = [randomBytes(5 << 20), Array.from({ length: 20 }, (_, n) => `line ${n}\n`)]
    await desk.ok('create', '--order', order)
    await desk.mount()
    const key = await desk.ok('key')
    await fs.writeFile(desk.path('large'), large, { flush: true })
    for (const line of lines) await fs.appendFile(desk.path('log'), line, { flush: true })
    await desk.crash()
    await fs.truncate(join(desk.store, 'keys'))
    t.ok((await desk.dfs(['ls'])).stderr.includes('--from-store'))

    const before = await digestOf(desk.store)
    const copy = await mountedCopy(t, desk, key)
    t.ok((await fs.readFile(copy.path('large'))).equals(large))
    t.is(await fs.readFile(copy.path('log'), 'utf8'), lines.join(''))
    await t.exception(fs.writeFile(copy.path('new'), ''), /EROFS/)
    t.is((await copy.status()).verdict!.code, 'backup-copy')
    t.is(await digestOf(desk.store), before)
  })
}

test('a store on a read-only disk is rescued, unless it is in use', async (t) => {
  const [desk, view, copy] = ['desk', 'view', 'copy'].map((name) => new TestDevice(t, name))
  await desk.mount()
  await fs.writeFile(desk.path('letter'), 'text')
  const key = await desk.ok('key')
  await fs.mkdir(view.store, { recursive: true })
  await must('mount', ['--bind', '-o', 'ro', desk.store, view.store])
  try {
    t.ok((await rescue(copy, view, key)).stderr.includes('in use'))
    await desk.unmount()
    const { code, stderr } = await rescue(copy, view, key)
    t.is(code, 0, stderr)
  } finally {
    await must('umount', [view.store])
  }
  t.is(await copy.ok('cat', '/letter'), 'text')
})

test('after a removal, only the new key rescues a store, and refusals leave nothing behind', async (t) => {
  const [desk, laptop] = await twoDevices(t)
  const [refused, stranger] = [new TestDevice(t, 'refused'), new TestDevice(t, 'stranger')]
  const oldKey = await desk.ok('key')
  await fs.writeFile(laptop.path('before'), 'before')
  await sameTree(desk, laptop)
  const { key } = await desk.json<{ key: string }>('devices', 'remove', laptop.name, '--yes')
  await fs.writeFile(desk.path('after'), 'after')
  t.is((await rescue(refused, desk, key)).code, 4, 'the store is in use')
  await desk.unmount()
  await fs.rm(join(desk.store, 'keys'))
  t.ok((await desk.dfs(['ls'])).stderr.includes('--from-store'))

  await stranger.ok('create')
  for (const wrong of [oldKey, await stranger.ok('key')]) t.is((await rescue(refused, desk, wrong)).code, 6)
  t.is((await rescue(refused, desk, key, '--cache', '1G')).code, 2)
  t.alike(readdirSync(refused.store), [])
  t.ok((await rescue(desk, desk, key)).stderr.includes('is not empty'))

  const copy = await mountedCopy(t, desk, key)
  for (const name of ['before', 'after']) t.is(await fs.readFile(copy.path(name), 'utf8'), name)
  await copy.ok('fsck', '--data')
})

test("a copy reads the source's back end, and leaves it and the backups alone", async (t) => {
  const desk = new TestDevice(t, 'desk')
  const [outside, content] = [join(desk.scratch, 'outside'), randomBytes(3 << 20)]
  await fs.mkdir(join(outside, 'objects'), { recursive: true })
  await desk.mount()
  await fs.writeFile(desk.path('file'), content, { flush: true })
  await desk.ok('backup', 'add', 'usb', join(outside, 'backup'))
  await desk.ok('backend', 'set', join(outside, 'objects'), '--cache', '0')
  await desk.ok('backend', 'move')
  const key = await desk.ok('key', '--read-only')
  await desk.unmount()

  const before = await digestOf(outside)
  const copy = await mountedCopy(t, desk, key)
  t.ok((await fs.readFile(copy.path('file'))).equals(content))
  for (const command of [
    ['backend', 'move'],
    ['gc', '--free-history'],
  ])
    await copy.ok(...command)
  t.alike((await copy.status()).backups ?? [], [])
  await copy.unmount()
  t.is(await digestOf(outside), before)
})

test('a key that is given as an argument does not stay in the process list', async (t) => {
  const desk = new TestDevice(t, 'desk')
  await desk.ok('create')
  const [key, fifo] = [(await desk.ok('key')).trim(), join(scratchDir(t), 'passphrase')]
  await must('mkfifo', [fifo])
  const args = [DFS, '--store', scratchDir(t), '--passphrase-file', fifo, 'join', key]
  const child = spawn(process.execPath, args, { stdio: 'ignore' })
  t.teardown(() => void child.kill('SIGKILL'))
  // Opening returns once the command waits for its passphrase.
  const writer = await fs.open(fifo, 'w')
  t.teardown(() => writer.close())
  t.is((await fs.readFile(`/proc/${child.pid}/cmdline`, 'utf8')).replaceAll('\0', ''), 'dfs join')
})

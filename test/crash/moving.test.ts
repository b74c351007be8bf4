/** `dfs put --move` on a small disk, on a second device, and with crashes at its steps. */
import test from 'brittle'
import { randomBytes } from 'node:crypto'
import { cpSync, existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Drive } from '../../lib/drive.js'
import { joinDrive, sameTree, TestDevice } from '../helpers/devices.js'
import { dfs } from '../helpers/mount.js'
import { moveIn } from '../helpers/moving.js'
import { need } from '../helpers/programs.js'
import { must, run, shell } from '../helpers/run.js'
import { bytesOf } from '../helpers/saving.js'
import { scratchDir } from '../helpers/scratch.js'
import { smallDisk } from '../helpers/small-disk.js'
import { STEP_STRIDE } from '../helpers/steps.js'
import { plantTree, TREE_SCRIPT_NEEDS } from '../posix/special-tree.js'

test(
  '150 MiB move in on a disk of 256 MiB, and come out with their metadata',
  { skip: process.geteuid!() !== 0 },
  async (t) => {
    need('rsync', ...TREE_SCRIPT_NEEDS)
    const [disk, cwd] = [await smallDisk(t, 'ext4', 256, () => {}), scratchDir(t)]
    await plantTree(join(cwd, 'tree'))
    // dfs get drops these bits and attributes.
    await shell(
      'rm fifo null block long*; chmod -R ug-s .; for n in trusted security; do setfattr -x $n.note folder/large; done',
      { cwd: join(cwd, 'tree') },
    )
    for (let i = 0; i < 49; i++) writeFileSync(join(cwd, `tree/folder/${i}`), randomBytes(3 << 20))
    await must('cp', ['-a', join(cwd, 'tree'), disk])
    for (const args of [
      ['create'],
      ['put', '-r', '--move', '--force', join(disk, 'tree'), '/'],
      ['get', '-ru', '/tree/', 'out'],
    ]) {
      const { code, stderr } = await dfs(['--store', join(disk, 'store'), ...args], { cwd })
      t.is(code, 0, stderr)
    }
    t.absent(existsSync(join(disk, 'tree')))
    t.is(await must('rsync', ['-naHAXci', '--delete', 'tree/', 'out/'], { cwd }), '')
  },
)

test('a second device takes the contents from its own copy', async (t) => {
  const [a, b] = [new TestDevice(t, 'anna'), new TestDevice(t, 'bert')]
  mkdirSync(join(a.scratch, 'old'))
  for (const [i, size] of [0, 100, 9000, 70_000, 300_000, 30 << 20].entries())
    writeFileSync(join(a.scratch, `old/${i}`), randomBytes(size))
  cpSync(join(a.scratch, 'old'), join(b.scratch, 'old'), { recursive: true })
  await a.mount()
  await a.dfs(['key', '--check'], { input: await a.ok('key') })
  await a.ok('put', '-r', '--move', 'old/', '/')
  const before = await a.tree()
  await joinDrive(a, b)
  await b.ok('put', '-r', '--move', '--dry-run', 'old/', '/')
  t.ok((await b.status()).chunks.hereBytes < 300_000, 'joining downloads no content')
  await a.unmount()
  const { files, removed } = await b.json<{ files: number; removed: number }>('put', '-r', '--move', 'old/', '/')
  t.alike([files, removed], [0, 6])
  await b.mount()
  t.is(await b.tree(), before, 'it has everything, although the first device is off')
  await a.mount()
  t.is(await sameTree(a, b), before)
})

test('after a kill at any step, each file is whole in one place, and the move continues', async (t) => {
  const dir = scratchDir(t)
  const contents = { a: randomBytes(10), 'd/b': randomBytes(300_000), 'd/c': randomBytes(20_000) }
  const child = new URL('moving-child.js', import.meta.url).pathname
  let step = 0
  for (let isKilled = true; isKilled; step += STEP_STRIDE) {
    const [store, source] = ['store', 'source'].map((name) => join(dir, `${name}-${step}`))
    mkdirSync(join(source, 'd'), { recursive: true })
    for (const [name, bytes] of Object.entries(contents)) writeFileSync(join(source, name), bytes)
    await (await Drive.create(store)).close()
    const { signal, stderr } = await run(process.execPath, [child, store, source, String(step)])
    isKilled = signal === 'SIGKILL'
    const drive = await Drive.open(store)
    const broken = async () => {
      const names = []
      for (const [name, bytes] of Object.entries(contents)) {
        const copies = [
          existsSync(join(source, name)) && readFileSync(join(source, name)),
          await bytesOf(drive, `/${name}`).catch(() => false as const),
        ]
        if (!copies.some(Boolean) || copies.some((copy) => copy && !copy.equals(bytes))) names.push(name)
      }
      return names
    }
    try {
      t.alike([stderr, await broken()], ['', []], `step ${step}`)
      await moveIn(drive, [`${source}/`])
      t.alike([await must('ls', ['-A', source]), await broken()], ['', []])
    } finally {
      await drive.close()
    }
  }
  t.ok(step > 10)
})

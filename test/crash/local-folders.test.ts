/** Converting a folder loses nothing if the process is killed or the disk is full. */
import { createHash, randomBytes } from 'node:crypto'
import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import test, { type Assert } from 'brittle'
import { Client } from '../../lib/client/client.js'
import { Drive } from '../../lib/drive.js'
import { localPaths, readLocal } from '../helpers/local-folders.js'
import { IS_LONG } from '../helpers/long.js'
import { must, run } from '../helpers/run.js'
import { codeOf, scratchDir } from '../helpers/scratch.js'
import { onSmallDisk } from '../helpers/small-disk.js'
import { writeFiles } from '../helpers/snapshots.js'

const AS_ROOT = { skip: process.getuid!() !== 0 }
const CHILD = fileURLToPath(new URL('local-folders-child.js', import.meta.url))
const CONVERSIONS = ['makeLocal', 'shareLocal'] as const
const NAMES = ['a', 'b', 'c']

type Conversion = (typeof CONVERSIONS)[number]

async function fill(dir: string, files: number, bytesEach: number): Promise<string> {
  mkdirSync(dir, { recursive: true })
  for (let i = 0; i < files; i++) writeFileSync(join(dir, String(i)), randomBytes(bytesEach))
  await must('sync', [dir])
  return digest(dir)
}

function digest(dir: string): string {
  const hash = createHash('sha256')
  for (const name of readdirSync(dir).sort()) hash.update(name).update(readFileSync(join(dir, name)))
  return hash.digest('hex')
}

/** Returns what the kill has left besides the complete folder, or undefined if the conversion ended before `step`. */
async function killed(t: Assert, convert: Conversion, step: number, committed: string): Promise<string | undefined> {
  const store = scratchDir(t)
  let drive = await Drive.create(store)
  await writeFiles(drive, Object.fromEntries(NAMES.map((name) => [`/d/${name}`, name])))
  if (convert === 'shareLocal') await drive.makeLocal('/d')
  await drive.close()
  const { code, signal, stderr } = await run(process.execPath, [CHILD, store, convert, String(step), committed])
  if (code !== 0 && signal !== 'SIGKILL') throw new Error(stderr)
  drive = await Drive.open(store)
  try {
    await drive.gc(undefined, { keepHistory: false })
    const paths = await localPaths(drive)
    const isLocal = paths.includes('/d')
    const read = (name: string) => (isLocal ? readLocal(drive, '/d', name) : drive.fs.readFile(`/d/${name}`, 'utf8'))
    t.alike(
      await Promise.all(NAMES.map(read)),
      NAMES,
      `${convert}, step ${step}, after a commit of the ${committed} store`,
    )
    t.alike((await drive.fsck({ data: true })).problems, [])
    const shared = await drive.fs.readdir('/')
    t.ok(shared.length === 0 || shared.join() === 'd', 'no partial copy stays')
    if (signal !== 'SIGKILL') return undefined
    return isLocal && shared.length > 0 ? 'both' : paths.includes('/d orphaned') ? 'orphan' : 'nothing'
  } finally {
    await drive.close()
  }
}

test('kill -9 while the original is being removed leaves the whole folder under its name', async (t) => {
  t.is(await killed(t, 'makeLocal', 11, 'shared'), 'both')
  t.is(await killed(t, 'shareLocal', 11, 'local'), 'orphan')
})

test('so does kill -9 at any other step of a conversion', { skip: !IS_LONG }, async (t) => {
  for (const convert of CONVERSIONS)
    for (const committed of ['shared', 'local']) for (let step = 1; await killed(t, convert, step, committed); step++);
})

test('on a full disk, make and share fail and change nothing', AS_ROOT, async (t) => {
  const mount = await onSmallDisk(t, 'tmpfs', 200)
  const client = (await Client.connect(mount.store!))!
  t.teardown(() => client.close(), { order: -1 })
  const [folder, filler] = [join(mount.dir, 'd'), join(mount.disk, 'filler')]
  const fillDisk = async (leftMib: number): Promise<void> => {
    // Otherwise garbage collection would make room.
    await client.gc(undefined, { keepHistory: false })
    await run('dd', ['if=/dev/zero', `of=${filler}`, 'bs=1M'])
    await must('truncate', ['-s', `-${leftMib}M`, filler])
  }
  for (const convert of CONVERSIONS) {
    // New data each time, because a store does not write the chunks that it still has.
    const expected = await fill(folder, 8, 2 << 20)
    for (const leftMib of IS_LONG ? [0, 10, 24] : [24]) {
      await fillDisk(leftMib)
      t.is(await codeOf(() => client[convert]('/d')), 'ENOSPC', `${convert} with ${leftMib} MiB left`)
      t.is(digest(folder), expected)
    }
    rmSync(filler)
    t.ok((await client[convert]('/d')).isOriginalRemoved, 'it works once there is room')
    t.is(digest(folder), expected)
  }
  t.alike(readdirSync(mount.dir), ['d'])
  t.absent(existsSync(`${folder} (shared)`))
})

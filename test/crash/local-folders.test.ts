/** Converting a folder loses nothing if the daemon is killed or the disk is full. */
import { createHash, randomBytes } from 'node:crypto'
import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test from 'brittle'
import { Client } from '../../lib/client/client.js'
import { localPaths } from '../helpers/local-folders.js'
import { IS_LONG } from '../helpers/long.js'
import { isAlive, kill, withMount, type TestMount } from '../helpers/mount.js'
import { must, run, sleep } from '../helpers/run.js'
import { codeOf } from '../helpers/scratch.js'
import { onSmallDisk } from '../helpers/small-disk.js'
import { until } from '../helpers/until.js'

const LONG = { timeout: 600_000 }
const AS_ROOT = { ...LONG, skip: process.getuid!() !== 0 }
const ROUNDS = IS_LONG ? 40 : 2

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

async function connect(mount: TestMount): Promise<Client> {
  return (await Client.connect(mount.store!))!
}

test('kill -9 during make and share leaves the whole folder under its name', LONG, async (t) => {
  const mount = await withMount(t)
  const folder = join(mount.dir, 'd')
  const expected = await fill(folder, 300, 5000)
  for (let round = 0; round < ROUNDS; round++) {
    let client = await connect(mount)
    const pid = await mount.pid()
    const isLocal = (await localPaths(client)).includes('/d')
    if (isLocal !== (round % 2 === 1)) await (isLocal ? client.shareLocal('/d') : client.makeLocal('/d'))
    // From the end of the copy on: that is when the names change.
    const delayMs = Math.random() * 40
    await new Promise<void>((resolve, reject) => {
      const convert = round % 2 === 1 ? 'shareLocal' : 'makeLocal'
      client[convert]('/d', {}, ({ done, total }) => done === total && resolve()).then(() => resolve(), reject)
    })
    await sleep(delayMs)
    kill(pid)
    await until('the daemon is dead', () => !isAlive(pid))
    await client.close()
    await mount.mount()
    t.is(digest(folder), expected, `round ${round}, after ${Math.round(delayMs)} ms`)

    rmSync(`${folder} (shared)`, { recursive: true, force: true })
    client = await connect(mount)
    for (const { id, isOrphaned } of (await client.localFolders()).folders) if (isOrphaned) await client.deleteLocal(id)
    await until('partial copies are gone', async () => {
      const { files, local } = await client.status()
      return files + (local?.files ?? 0) === 300
    })
    t.alike((await client.fsck({ data: true })).problems, [])
    await client.close()
  }
})

test('on a full disk, make and share fail and change nothing', AS_ROOT, async (t) => {
  const mount = await onSmallDisk(t, 'tmpfs', 200)
  const client = await connect(mount)
  t.teardown(() => client.close(), { order: -1 })
  const [folder, filler] = [join(mount.dir, 'd'), join(mount.disk, 'filler')]
  const fillDisk = async (leftMib: number): Promise<void> => {
    // Otherwise garbage collection would make room.
    await client.gc()
    await run('dd', ['if=/dev/zero', `of=${filler}`, 'bs=1M'])
    await must('truncate', ['-s', `-${leftMib}M`, filler])
  }
  for (const convert of ['makeLocal', 'shareLocal'] as const) {
    // New data each time, because a store does not write the chunks that it still has.
    const expected = await fill(folder, 8, 2 << 20)
    for (const leftMib of [0, 10, 24]) {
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

/** A quota, which statfs does not show, is a full disk. */
import test from 'brittle'
import { randomBytes } from 'node:crypto'
import { readFile, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { TestDevice } from '../helpers/devices.js'
import { compile } from '../helpers/run.js'
import { smallDisk } from '../helpers/small-disk.js'
import { until } from '../helpers/until.js'

test('writes past a quota are refused, accepted ones are kept, and deleting makes room, also after a restart', async (t) => {
  // Its teardown comes first, and frees the disk.
  const anna = new TestDevice(t, 'anna', { LD_PRELOAD: compile('test/crash/quota.c', '-shared', '-fPIC') })
  const disk = await smallDisk(t, 'tmpfs', 160, () => {})
  Object.assign(anna, { store: join(disk, 'store') })
  await anna.mount()
  const kept = new Map<string, Buffer>()
  let next = 0
  const add = async (): Promise<string | undefined> => {
    const [path, data] = [join(anna.dir, String(next++)), randomBytes(4 << 20)]
    const error = await writeFile(path, data).catch((e: NodeJS.ErrnoException) => e)
    if (!error) kept.set(path, data)
    return error?.code
  }

  for (let round = 0; round < 2; round++) {
    let refusal
    while (!(refusal = await add()));
    t.is(refusal, 'ENOSPC')
    await anna.ok('stop')
    await anna.mount()
    for (const [path, data] of kept) t.ok((await readFile(path)).equals(data))
    for (const path of [...kept.keys()].slice(0, -1)) {
      await rm(path)
      kept.delete(path)
    }
    await until('a new file fits', async () => !(await add()), { everyMs: 500 })
    t.alike((await anna.status()).faults?.recent ?? [], [])
  }
})

/**
 * Every way of writing produces the same bytes and timestamps as on a local file system, under each mount option that
 * changes the write path.
 */
import test from 'brittle'
import { promises as fs } from 'node:fs'
import { join } from 'node:path'
import { readFile } from '../../lib/client/index.js'
import { Drive } from '../../lib/drive.js'
import { BelievedEnds } from '../../mount/believed-ends.js'
import { operationsOf } from '../../mount/router.js'
import { mountKernel } from '../../mount/kernel/mount.js'
import { parseMountOptions } from '../../mount/options.js'
import { mountpoint } from '../helpers/memmount.js'
import { compile, must } from '../helpers/run.js'
import { scratchDir } from '../helpers/scratch.js'

const OPTIONS = ['', 'writeback', 'flush', 'noatime,readahead=0,spin=0']

for (const isShared of [false, true]) {
  test(`writes are those of a local file system, ${isShared ? 'with other devices' : 'alone'}`, async (t) => {
    const program = compile('test/posix/write-paths.c')
    const expected = await must(program, [], { cwd: scratchDir(t) })
    const drive = await Drive.create(scratchDir(t))
    t.teardown(() => drive.close(), { force: true, order: -1 })
    if (isShared) drive.share()
    for (const list of OPTIONS) {
      const options = parseMountOptions(list)
      const dir = await mountpoint(t)
      const mount = await mountKernel({ dir, operations: operationsOf(drive, options), options })
      try {
        const folder = join(dir, `with ${list}`)
        await fs.mkdir(folder)
        // Spawning with `cwd` would deadlock: this process would wait for the child, whose chdir this process has to
        // answer.
        t.is(await must('sh', ['-c', 'cd "$1" && exec "$2"', 'sh', folder, program]), expected, `-o ${list}`)
        const differing = []
        for (const name of await fs.readdir(folder)) {
          const stored = await readFile(drive, `/with ${list}/${name}`)
          // Skip the byte that is written through the mapping, because the kernel may not have written it back yet.
          const [from, to] = name === 'mapped-append' ? [1, undefined] : [0, name.startsWith('mapped') ? -1 : undefined]
          if (!stored.subarray(from, to).equals((await fs.readFile(join(folder, name))).subarray(from, to)))
            differing.push(name)
        }
        t.alike(differing, [], 'the store has what the kernel shows')
      } finally {
        await mount.unmount().catch(() => mount.unmount({ lazy: true }))
        await mount.closed
      }
    }
  })
}

test('a write at an end that the kernel may still believe is an append', (t) => {
  const ends = new BelievedEnds()
  t.absent(ends.isAppend(7, 10, 20), 'nothing else has resized the file')
  ends.resized(7, 20)
  ends.resized(7, 30)
  ends.refreshed(7)
  t.alike(
    [19, 20, 30, 50].map((offset) => ends.isAppend(7, offset, 40)),
    [false, true, true, true],
  )
  t.ok(ends.isAppend(7, 40, 40))
  t.absent(ends.isAppend(7, 20, 45), 'the kernel has shown that it knows the end')
})

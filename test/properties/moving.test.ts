/** A move loses no contents. crash/moving adds real kills, which also test that the copies are durable. */
import test from 'brittle'
import assert from 'node:assert/strict'
import { existsSync, linkSync, mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { fail, isDfsError } from '../../lib/errors.js'
import { turnKnobs } from '../../lib/knobs.js'
import { orElse } from '../../lib/util/processes.js'
import { exactly } from '../helpers/knobs.js'
import { IS_LONG } from '../helpers/long.js'
import { driveFiles, localFiles, moveIn, plant } from '../helpers/moving.js'
import fc from '../helpers/properties.js'
import { scratchDir } from '../helpers/scratch.js'
import { newDrive } from '../helpers/snapshots.js'

/** Few names, so that the sources collide with each other and with the drive. */
const SHAPES = [
  ['f'],
  ['d/f'],
  ['d'],
  ['a/f'],
  ['d/db'],
  ['d/db', 'd/db-wal'],
  ['g/HEAD', 'g/refs/main', 'g/objects/o'],
]
const tree = fc.array(
  fc.record({ names: fc.constantFrom(...SHAPES), version: fc.nat(3), time: fc.nat(3), isLinked: fc.boolean() }),
  { minLength: 1, maxLength: 5 },
)
const scenario = fc.record({
  trees: fc.record({ earlier: tree, a: tree, b: tree }),
  sources: fc.shuffledSubarray(['a/', 'b/', 'a', 'a/d', 'b/d', 'a/f', 'b/f'], { minLength: 1 }),
  replaces: fc.boolean(),
  batchPairs: fc.constantFrom(2, 5, 1000),
  interruptions: fc.array(
    fc.record({ kind: fc.constantFrom('ctrl-c', 'lost daemon', 'full disk', 'bad file'), step: fc.nat(40) }),
    { maxLength: 2 },
  ),
})

test('whatever the sources, options and interruptions, every file is in the source or in the drive', async (t) => {
  const [drive, scratch] = [await newDrive(t), scratchDir(t)]
  let [runs, removed] = [0, 0]
  const property = fc.property(scenario, async ({ trees, sources, replaces, batchPairs, interruptions }) => {
    const target = `/${runs++}`
    const dir = join(scratch, target)
    for (const [top, files] of Object.entries(trees)) {
      mkdirSync(join(dir, top), { recursive: true })
      for (const { names, version, time, isLinked } of files)
        // This fails where a file and a folder have the same name.
        orElse(undefined, () => {
          plant(
            join(dir, top),
            Object.fromEntries(names.map((name) => [name, `SQLite format 3\0${name} ${version}`])),
            1000 * time,
          )
          if (isLinked) linkSync(join(dir, top, names[0]), join(dir, top, 'link'))
        })
    }
    await drive.mkdir(target)
    await moveIn(drive, [join(dir, 'earlier/')], { target })
    const originals = Object.entries(localFiles(dir))
    const earlier = Object.entries(await driveFiles(drive, target))
    for (const { kind, step } of [...interruptions, { kind: 'none', step: Infinity }]) {
      const abort = new AbortController()
      let left = step
      const before = (): void => {
        if (left-- > 0) return
        if (kind === 'ctrl-c') abort.abort()
        else if (kind === 'lost daemon') throw fail('DAEMON_UNREACHABLE', kind)
        else if (left === -1) throw fail(kind === 'full disk' ? 'ENOSPC' : 'EIO', kind)
      }
      const paths = sources.map((name) => join(dir, name)).filter((path) => existsSync(path))
      const undo = turnKnobs(exactly({ 'updater.BATCH_PAIRS': batchPairs }))
      try {
        await moveIn(drive, paths, { target, replaces, before, signal: abort.signal })
      } catch (error) {
        if (!isDfsError(error) || left >= 0) throw error
      } finally {
        undo()
      }
      const [local, moved] = [localFiles(dir), await driveFiles(drive, target)]
      const gone = originals.filter(([name, text]) => local[name] !== text)
      for (const [name, text] of gone) assert.ok(Object.values(moved).includes(text), `${name} is lost`)
      if (!replaces) for (const [name, text] of earlier) assert.equal(moved[name], text)
      removed += gone.length
    }
  })
  await fc.assert(property, { numRuns: IS_LONG ? 150 : 15 })
  t.ok(removed > runs, 'the moves have removed files')
})

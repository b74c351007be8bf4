/** Root's daemon may use the backups, mailboxes and back end of a user's store, which must stay usable for that user. */
import test from 'brittle'
import * as fs from 'node:fs'
import { join } from 'node:path'
import { confinedFolder, MARKER } from '../../lib/store/backends/confined-folder.js'
import { scratchDir } from '../helpers/scratch.js'

const NOBODY = 65534

test("what root creates in a user's folder belongs to that user", { skip: process.geteuid!() !== 0 }, async (t) => {
  const home = scratchDir(t)
  fs.chownSync(home, NOBODY, NOBODY)
  const calls = confinedFolder(fs, join(home, 'backup'), MARKER)
  await calls.mark('text')
  const names = ['a', 'b', 'c', 'd'].map((name) => `ab/packs/cd/${name}.00000000.part`)
  await Promise.all(names.map(async (name) => calls.close((await calls.create(name)).handle)))
  const made = fs.readdirSync(home, { recursive: true, encoding: 'utf8' })
  t.is(made.length, 9)
  t.alike(
    made.filter((name) => fs.lstatSync(join(home, name)).uid !== NOBODY),
    [],
  )
})

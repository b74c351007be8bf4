/**
 * Stores of earlier releases, and programs for their libraries, keep working. test/fixtures/COMMIT contains:
 *   stores.tar.xz   two devices of one drive that have merged a conflict: `laptop` was stopped, `desktop` was killed;
 *                   from 2c43fe2 on there are more, which released-stores.test.ts opens. Later releases have
 *                   other archives.
 *   program.mjs     a program that uses the release's library; program.out is its output
 *   dfs.tar.xz      the last release only: the release itself, with its addon
 *   key-files.json  c1b247c only: passphrase-protected key files (test/unit/secrets-as-kept.test.ts)
 * From 9a4394ee on, released-COMMIT.test.ts describes the other files of a release.
 */
import test from 'brittle'
import { mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { Drive, readFile } from '../../lib/client/index.js'
import { longTest } from '../helpers/long-test.js'
import { FIXTURE_TIMES, fixtureOf, RELEASES, setClock, unpacked, type Release } from '../helpers/released.js'
import { must } from '../helpers/run.js'
import { scratchDir } from '../helpers/scratch.js'

const ROOT = resolve(import.meta.dirname, '../../..')
/** Only the long tier runs the programs for these releases. Their stores are opened in the core. */
const MIDDLE_RELEASES: Release[] = ['2c43fe2', '9a4394ee']
const tierOf = (release: Release) => (MIDDLE_RELEASES.includes(release) ? longTest : test)

const FILES = [
  'docs',
  'docs/empty',
  'docs/link',
  'docs/name\xe9',
  'docs/notes (conflict, desktop, 2026-12-23).txt',
  'docs/notes.txt',
  'last.txt',
  'numbers.txt',
]

async function allOf(drive: Drive, path = ''): Promise<string[]> {
  const names: string[] = []
  for await (const entry of drive.opendir(Buffer.from(path || '/', 'latin1'))) {
    const name = `${path}${entry.name.toString('latin1')}`
    names.push(name)
    if (entry.type === 'directory') names.push(...(await allOf(drive, `${name}/`)))
  }
  return names.sort()
}

test('stores of c1b247c open whole', async (t) => {
  setClock(t, FIXTURE_TIMES.c1b247c)
  const dir = await unpacked(t, 'c1b247c', 'stores.tar.xz')
  // In parallel, because a copied store first waits for entries that other devices may have.
  await Promise.all(
    ['laptop', 'desktop'].map(async (device) => {
      const drive = await Drive.open(join(dir, device))
      t.teardown(() => drive.close(), { force: true, order: -1 })
      t.alike(await allOf(drive), FILES, device)
      t.is((await readFile(drive, '/docs/notes.txt')).toString(), 'from the laptop\n')
      t.is((await readFile(drive, '/docs/notes (conflict, desktop, 2026-12-23).txt')).toString(), 'from the desktop\n')
      t.is(
        (await readFile(drive, '/numbers.txt')).toString(),
        Array.from({ length: 6000 }, (_, i) => `${i + 1}\n`).join(''),
      )
      const numbers = await drive.stat('/numbers.txt')
      t.alike([numbers.mode & 0o777, numbers.mtimeMs], [0o640, Date.UTC(2020, 1, 3, 4, 5, 6)])
      t.is((await drive.readlink('/docs/link')).toString(), 'notes.txt')
      t.is((await drive.conflicts()).length, 1)
      const { events } = await drive.versions('/many')
      t.ok(
        events.some((e) => e.what === 'deleted' && e.path.toString() === '/many'),
        'its history is known',
      )
      await drive.restore('/many', { atMs: events[0].timeMs - 1 })
      t.is((await readFile(drive, '/many/7.txt')).toString(), 'file 7\n', 'and what was deleted comes back')
      t.alike((await drive.fsck({ data: true })).problems, [])
    }),
  )
})

for (const release of RELEASES) {
  tierOf(release)(`a program written for the library of ${release} runs`, async (t) => {
    const dir = scratchDir(t)
    mkdirSync(join(dir, 'node_modules'))
    symlinkSync(ROOT, join(dir, 'node_modules/dfs'))
    writeFileSync(join(dir, 'program.mjs'), readFileSync(fixtureOf(release, 'program.mjs')))
    const printed = await must(process.execPath, [join(dir, 'program.mjs'), join(dir, 'store')])
    t.is(printed, readFileSync(fixtureOf(release, 'program.out'), 'utf8'))
  })
}

/** Local folders as programs see them in a mount. */
import { mkdirSync } from 'node:fs'
import { join } from 'node:path'
import test, { type Assert } from 'brittle'
import { Drive } from '../../lib/drive.js'
import { localPaths } from '../helpers/local-folders.js'
import { IS_LONG } from '../helpers/long.js'
import { mountpoint } from '../helpers/memmount.js'
import { run } from '../helpers/run.js'
import { scratchDir } from '../helpers/scratch.js'
import { ServedMount, type DriverName } from '../helpers/served-mount.js'
import { describeTree, writeFiles } from '../helpers/snapshots.js'
import { compareFsrand } from './compare.js'

/** rename(2), without the fallback of mv. Prints the error. */
const RENAME = `r() { perl -e 'rename $ARGV[0], $ARGV[1] or print "$!\\n"' "$@"; }`
const EXDEV = 'Invalid cross-device link'

interface Mounted {
  store: string
  dir: string
  mount: ServedMount
  /** Runs a script in the mount, and returns its output and errors on one line. */
  sh: (script: string) => Promise<string>
}

/** The drive has the patterns `local` and `*.cache`, and `/both/local` is both a local and a shared folder. */
async function mounted(t: Assert, driver: DriverName): Promise<Mounted> {
  const store = scratchDir(t)
  const drive = await Drive.create(store)
  await drive.addLocalPatterns(['local', '*.cache'])
  await writeFiles(drive, { '/both/local/mine': '' })
  await drive.makeLocal('/both/local')
  await writeFiles(drive, { '/both/local/theirs': '' })
  await drive.createSnapshot('s')
  await drive.close()
  const dir = await mountpoint(t)
  const options = process.getuid!() === 0 ? 'allow_other' : ''
  const mount = await ServedMount.start(t, { store, dir, driver, options, lifeMs: 300_000 })
  const sh = async (script: string): Promise<string> => {
    const { stdout } = await run('sh', ['-c', `cd "$0"; export LC_ALL=C; ${RENAME}; { ${script}; } 2>&1`, dir])
    return stdout.trim().replaceAll('\n', ' ')
  }
  return { store, dir, mount, sh }
}

for (const driver of ['kernel', 'fuse-native'] as const) {
  test(`${driver}: names at the border of local folders`, { skip: driver !== 'kernel' && !IS_LONG }, async (t) => {
    const { store, dir, mount, sh } = await mounted(t, driver)
    t.is(
      await sh('mkdir -p p/local/sub; echo l >p/local/f; echo s >p/s; touch p/file.cache; ls p'),
      'file.cache local s',
    )
    t.is(await sh('r p/s p/local/s; r p/local/f p/f; r p/local/sub p/sub'), `${EXDEV} ${EXDEV} ${EXDEV}`)
    t.ok((await sh('ln p/s p/local/s')).endsWith(EXDEV))
    t.is(await sh('cp p/s p/local/copy; mv p/local/copy p/moved; cat p/moved'), 's', 'cp and mv fall back to copying')
    t.is(await sh('r p q; r q/local q/renamed; cd q/renamed; cat f; ls ..'), 'l file.cache moved renamed s')
    t.is(await sh('r q/renamed/sub q/sub.cache; mkdir q/empty; r q/sub.cache q/empty; ls q/renamed'), 'f')
    t.is(await sh('mkdir -p e/local d; rmdir e 2>&- || echo kept; r d e'), 'kept Directory not empty')
    t.is(await sh('r e/local q/renamed/inner; rmdir e; ls q/renamed'), 'f inner')
    t.is(await sh('echo x >d/x; r d local; ls local'), 'x', 'a shared folder stays shared under a matching name')
    t.is(
      await sh('mkdir tmp; echo t >tmp/CACHEDIR.TAG; r tmp t.cache; mkdir t.cache/debug; ls t.cache'),
      'CACHEDIR.TAG debug',
    )
    t.is(await sh('mkdir -m 2755 g; mkdir g/local; stat -c %A g/local | cut -c 7; rm -r g'), 's')
    t.ok((await sh('mkdir .dfs/snapshots/s/local')).endsWith('Read-only file system'))
    t.is(await sh('flock q/renamed/f flock -n q/renamed/f true || flock -n q/renamed/f echo locks'), 'locks')

    t.is(await sh('cd both; ls -d *; ls local; ls "local (shared)"'), 'local local (shared) mine theirs')
    t.is(
      await sh('cd both; mv "local (shared)" old; ls; mv old "local (shared)"; ls'),
      'local old local local (shared)',
    )

    const many = 'mkdir many; cd many; seq 120 | sed "s/$/.cache/" | xargs mkdir; seq 120 | xargs touch'
    t.is(await sh(`${many}; ls | uniq | wc -l; ls -l | wc -l; cd ..; rm -r many`), '240 241')

    if (driver === 'kernel') {
      mkdirSync(join(dir, 'fsrand.cache'))
      const ops = IS_LONG ? 30_000 : 1000
      const difference = await compareFsrand(scratchDir(t), join(dir, 'fsrand.cache'), { seed: 11, ops })
      t.is(difference?.text, undefined, 'random operations have the same results as on a plain directory')
      t.is(await sh('rmdir fsrand.cache'), '')
    }

    await mount.stop()
    const drive = await Drive.open(store)
    t.teardown(() => drive.close(), { order: -1 })
    t.alike(await localPaths(drive), ['/both/local', '/q/empty', '/q/renamed', '/t.cache'])
    t.alike(
      (await describeTree(drive)).map((line) => line.replace(/ \d.*/, '')).join(),
      '/both,/both/local (shared),/both/local (shared)/theirs,/local,/local/x,/q,/q/file.cache,/q/moved,/q/s',
    )
    t.alike((await drive.fsck({ data: true })).problems, [])
  })
}

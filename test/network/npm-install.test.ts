/**
 * Installs the package with the newest versions that its ranges allow, so that a release of a dependency cannot break
 * an install unnoticed. Needs the npm registry. `npm run test:package` also runs the install scripts.
 */
import test from 'brittle'
import { writeFileSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { joinDrive, sameTree, TestDevice } from '../helpers/devices.js'
import { manifestIn, nativeModulesOf, untested } from '../helpers/native-modules.js'
import { npm } from '../helpers/npm.js'
import { REPOSITORY } from '../helpers/run.js'
import { scratchDir } from '../helpers/scratch.js'

test('a fresh install with npm has the tested native modules, mounts, and syncs two devices', async (t) => {
  const project = scratchDir(t)
  const succeeds = async (args: string[], cwd: string): Promise<string> => {
    const { code, stdout, stderr } = await npm([...args, '--ignore-scripts'], cwd)
    if (code !== 0) throw new Error(`npm ${args.join(' ')}: exit code ${code}\n${stderr}`)
    return stdout
  }
  const tarball = (await succeeds(['pack', '--silent', '--pack-destination', project], REPOSITORY)).trim()
  // npm shares a project's own versions with every package whose range allows them.
  const own = { 'sodium-native': '5.0.10', 'udx-native': '1.21.2' }
  writeFileSync(join(project, 'package.json'), JSON.stringify({ dependencies: { ...own, dfs: `file:${tarball}` } }))
  await succeeds(['install', '--no-audit', '--no-fund', '--prefer-online'], project)

  const home = join(project, 'node_modules/dfs')
  const modules = nativeModulesOf(home)
  t.is(untested(Object.entries(own).map((entry) => entry.join(' '))).length, 2, 'the project has other versions')
  t.alike(untested(modules), [])
  for (const name of [...Object.keys(own), 'better-sqlite3'])
    t.ok(modules.includes(`${name} ${manifestIn(join(REPOSITORY, 'node_modules', name)).version}`), name)

  const [anna, bert] = ['anna', 'bert'].map(
    (name) => new TestDevice(t, name, {}, join(project, 'node_modules/.bin/dfs')),
  )
  await anna.mount()
  writeFileSync(anna.path('first'), 'from anna')
  await joinDrive(anna, bert)
  await bert.mount()
  writeFileSync(bert.path('second'), 'from bert')
  await sameTree(anna, bert)
  t.is(await readFile(bert.path('first'), 'utf8'), 'from anna')
  t.is(await readFile(anna.path('second'), 'utf8'), 'from bert')
})

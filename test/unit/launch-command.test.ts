/** The package's launcher says what is missing if dfs was not built or not completely installed. */
import test from 'brittle'
import { cpSync, mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { REPOSITORY, run } from '../helpers/run.js'
import { scratchDir } from '../helpers/scratch.js'

test('each state of an installation works, or names the command that repairs it', async (t) => {
  const dir = scratchDir(t)
  const root = join(dir, 'node_modules/dfs')
  mkdirSync(join(root, 'bin'), { recursive: true })
  cpSync(join(REPOSITORY, 'bin/launch.cjs'), join(root, 'bin/launch.cjs'))
  writeFileSync(join(root, 'package.json'), '{ "type": "module" }')
  const says = async (): Promise<string> => {
    const { code, stderr } = await run(process.execPath, [join(root, 'bin/launch.cjs'), '--version'], { cwd: dir })
    t.is(code, 1)
    t.is(stderr.trim().split('\n').length, 1, stderr)
    return stderr
  }
  t.ok((await says()).includes('npm install without --ignore-scripts'))
  mkdirSync(join(root, 'dist/bin'), { recursive: true })
  writeFileSync(join(root, 'dist/bin/dfs.js'), "import 'commander'")
  t.ok((await says()).includes(`npm install --prefix ${dir}`))
  const { stdout } = await run(process.execPath, [join(REPOSITORY, 'bin/launch.cjs'), '--version'], { cwd: dir })
  t.ok(/^\d+\.\d+\.\d+\n$/.test(stdout), stdout)
})

/** Part of `npm run test:package`: installs the last commit with npm, which takes minutes. */
import test from 'brittle'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { nativeModulesOf, untested } from '../helpers/native-modules.js'
import { npm } from '../helpers/npm.js'
import { must, REPOSITORY } from '../helpers/run.js'
import { scratchDir } from '../helpers/scratch.js'

test(
  'npm install -g of a git URL works, and prints no warning that we can prevent',
  { timeout: 1_200_000 },
  async (t) => {
    const dir = scratchDir(t)
    const commit = (await must('git', ['rev-parse', 'HEAD'], { cwd: REPOSITORY })).trim()
    const url = `git+${pathToFileURL(REPOSITORY).href}#${commit}`
    const { code, stderr } = await npm(['install', '-g', '--allow-git=root', '--prefix', dir, url], dir)
    t.is(code, 0, stderr)
    // A global package cannot approve its own install scripts, so that warning cannot be prevented.
    t.alike(
      stderr.split('\n').filter((line) => /^npm warn (?!install-scripts)/i.test(line)),
      [],
    )
    t.alike(untested(nativeModulesOf(join(dir, 'lib/node_modules/dfs'))), [])

    const options = {
      cwd: dir,
      env: { PATH: process.env.PATH, HOME: dir, DFS_DISCOVERY: 'none', NODE_HOST: '127.0.0.1' },
    }
    const dfs = (...args: string[]): Promise<string> => must(join(dir, 'bin/dfs'), args, options)
    await dfs('create')
    await dfs('put', join(REPOSITORY, 'LICENSE'), '/')
    t.ok((await dfs('cat', '/LICENSE')).includes('MIT'))
  },
)

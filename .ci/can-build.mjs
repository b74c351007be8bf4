/**
 * Ends `npm run prepare` with one sentence where the tools of the build are missing. `npm install -g` of a git address is
 * such a case: npm prepares the package with -g as well, and so leaves out what only the build needs.
 */
import { execFileSync } from 'node:child_process'
import { existsSync } from 'node:fs'

/** @param {string[]} args */
function git(...args) {
  try {
    return execFileSync('git', args, { encoding: 'utf8', stdio: ['ignore', 'pipe', 'ignore'] }).trim()
  } catch {
    return ''
  }
}

/** The address as npm takes it: git@host:path is a path for it, and https://... a tarball. */
function address() {
  const origin = git('config', 'remote.origin.url').replace(/^([^/:]+@[^/:]+):(?!\/\/)/, 'ssh://$1/')
  return origin === '' ? 'ADDRESS' : `${origin.replace(/^(?!git[+:])/, 'git+')}#${git('rev-parse', 'HEAD')}`
}

if (!existsSync('node_modules/typescript')) {
  const isFetched = /[\\/]git-clone[^\\/]*$/.test(process.cwd())
  console.error(
    isFetched
      ? `dfs: npm cannot build a package from git with -g; run npm install -g "$(npm pack --silent '${address()}')"`
      : `dfs: the tools of the build are missing; run npm ci --prefix ${process.cwd()}`,
  )
  process.exit(1)
}

/**
 * Stops `npm run prepare` with a short message if the build tools are missing. This happens with `npm install -g` of a
 * git URL: npm also prepares the package with -g, and so omits the development dependencies.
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

/**
 * The repository's URL in a form that npm accepts. npm treats git@host:path as a path, and https://... as a tarball.
 */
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

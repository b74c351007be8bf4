/**
 * Removes from dist/ of the current folder what was compiled from a source that is gone: tsc leaves it, and npm pack
 * would take it along. Run by `npm run build`. The page has a build of its own, which empties its folder.
 */
import { existsSync, readdirSync, rmdirSync, rmSync } from 'node:fs'
import { join } from 'node:path'

const PAGE = join('lib', 'gateway', 'page')

/** @param {string} dir a folder, in dist/ and among the sources alike */
function clean(dir) {
  for (const entry of readdirSync(join('dist', dir), { withFileTypes: true })) {
    const path = join(dir, entry.name)
    if (path === PAGE) continue
    if (entry.isDirectory()) clean(path)
    // Tests keep programs here that they compiled from C.
    else if (/\.(?:js|d\.ts)$/.test(path) && !existsSync(path.replace(/\.(?:js|d\.ts)$/, '.ts')))
      rmSync(join('dist', path))
  }
  if (!existsSync(dir) && readdirSync(join('dist', dir)).length === 0) rmdirSync(join('dist', dir))
}

for (const dir of ['bin', 'lib', 'mount', 'test']) if (existsSync(join('dist', dir))) clean(dir)

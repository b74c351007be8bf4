/**
 * Removes compiled files from ./dist whose source no longer exists: tsc leaves them behind, and npm pack would include
 * them. Run by `npm run build`. The web page has its own build, which empties its folder.
 */
import { existsSync, readdirSync, rmdirSync, rmSync } from 'node:fs'
import { join } from 'node:path'

const PAGE = join('lib', 'gateway', 'page')

/** @param {string} dir a folder, relative to both dist/ and the source root */
function clean(dir) {
  for (const entry of readdirSync(join('dist', dir), { withFileTypes: true })) {
    const path = join(dir, entry.name)
    if (path === PAGE) continue
    if (entry.isDirectory()) clean(path)
    // Leave other files alone: tests keep their compiled C programs here.
    else if (/\.(?:js|d\.ts)$/.test(path) && !existsSync(path.replace(/\.(?:js|d\.ts)$/, '.ts')))
      rmSync(join('dist', path))
  }
  if (!existsSync(dir) && readdirSync(join('dist', dir)).length === 0) rmdirSync(join('dist', dir))
}

for (const dir of ['bin', 'lib', 'mount', 'test']) if (existsSync(join('dist', dir))) clean(dir)

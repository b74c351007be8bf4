/** Selects the parts of node_modules that dfs needs at run time on this processor. */
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { copy, filesIn, PackageError } from './files.mjs'

const UNUSED = [
  // A nested package is copied only if it is in the list itself.
  /^node_modules\//,
  /^(tests?|examples?|docs?|benchmarks?|coverage)\//,
  /(^|\/)\./,
  /\.([cm]?ts|map|md|markdown|html|c|cc|cpp|h|hpp|gypi?|sh|bare)$/i,
  // The texts are in the copyright file.
  /^(licen[sc]e|notice|copying)([.-]\w+)?$/i,
]

/** For some packages, the only files to keep. */
const KEPT = {
  'better-sqlite3': new RegExp(`^(package\\.json$|lib/|prebuilds/linux-${process.arch}\\.node$)`),
  // The fuse-native driver uses the system's libfuse 2 instead of the copies in these packages.
  'fuse-native': new RegExp(`^(package\\.json|index\\.js|prebuilds/linux-${process.arch}/node\\.napi\\.node)$`),
  'fuse-shared-library-linux': /^[^/]+\.js(on)?$/,
}

/** Packages for other systems, which npm installs everywhere. */
const FOREIGN = /\/fuse-shared-library-(darwin|linux-arm)$/

/** Returns the folders of the installed packages that are not development dependencies, such as node_modules/sax. */
export function runtimeModules() {
  const { packages } = JSON.parse(readFileSync('package-lock.json', 'utf8'))
  return Object.entries(packages).flatMap(([dir, { dev, optional, devOptional, version }]) => {
    if (dir === '' || dev || FOREIGN.test(dir)) return []
    const isInstalled = existsSync(join(dir, 'package.json'))
    if (!isInstalled && (optional || devOptional)) return []
    if (!isInstalled || manifestOf(dir).version !== version)
      throw new PackageError(`${dir} does not match package-lock.json; run npm ci`)
    return [dir]
  })
}

export function manifestOf(dir) {
  return JSON.parse(readFileSync(join(dir, 'package.json'), 'utf8'))
}

export function copyModules(modules, home) {
  for (const dir of modules) {
    const { name } = manifestOf(dir)
    for (const file of filesIn(dir)) if (isNeeded(name, file)) copy(join(dir, file), join(home, dir, file))
  }
}

function isNeeded(name, file) {
  if (name in KEPT) return KEPT[name].test(file)
  if (file.startsWith('prebuilds/') && !file.startsWith(`prebuilds/linux-${process.arch}/`)) return false
  return !UNUSED.some((pattern) => pattern.test(file))
}

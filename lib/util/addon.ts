/**
 * Loads the addon of mount/native. A local build (mount/native/build) is preferred to the committed one (prebuilds).
 */
import { existsSync } from 'node:fs'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { fail } from '../errors.js'
import { packageRoot } from './installation.js'

let loaded: { file: string; exports: object } | undefined

/** Returns the addon's exports, loading it once per thread. Linux only: throws MOUNT_FAILED if there is no addon. */
export function addon(): object {
  return (loaded ??= load()).exports
}

/** The path of the addon, which is a SQLite extension too. Throws like `addon`. */
export function addonFile(): string {
  return (loaded ??= load()).file
}

function load(): NonNullable<typeof loaded> {
  const root = packageRoot()
  const require = createRequire(import.meta.url)
  const files = [
    join(root, 'mount', 'native', 'build', 'Release', 'dfs.node'),
    join(root, 'prebuilds', `linux-${process.arch}`, 'dfs.node'),
  ]
  let cause: unknown
  for (const file of files) {
    if (!existsSync(file)) continue
    try {
      return { file, exports: require(file) as object }
    } catch (error) {
      cause = error
    }
  }
  throw fail(
    'MOUNT_FAILED',
    `the native addon for ${process.platform}-${process.arch} is missing; run "npm run build:addon"`,
    cause,
  )
}

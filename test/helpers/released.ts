/** A released dfs, from test/fixtures. */
import { symlinkSync } from 'node:fs'
import { join } from 'node:path'
import type { Assert } from 'brittle'
import { must, REPOSITORY } from './run.js'
import { scratchDir } from './scratch.js'

/** Unpacks a release, and gives the path of its command line. It has its own addon, and shares today's packages. */
export async function releasedDfs(t: Assert, release = 'c1b247c'): Promise<string> {
  const dir = scratchDir(t)
  await must('tar', ['-xJf', join(REPOSITORY, 'test/fixtures', release, 'dfs.tar.xz'), '-C', dir])
  symlinkSync(join(REPOSITORY, 'node_modules'), join(dir, 'node_modules'))
  return join(dir, 'dist/bin/dfs.js')
}

/** A released dfs, from test/fixtures. */
import { join } from 'node:path'
import type { Assert } from 'brittle'
import { linkModules } from './modules.js'
import { must, REPOSITORY } from './run.js'
import { scratchDir } from './scratch.js'

/** For each release, a time for `setClock` that is shortly after its stores were written. */
export const FIXTURE_TIMES = {
  c1b247c: '2026-12-27T00:00Z',
  '2c43fe2': '2026-12-27T00:00Z',
  '9a4394ee': '2026-12-31T00:00Z',
  dfdd1394: '2027-01-02T00:00Z',
}
export type Release = keyof typeof FIXTURE_TIMES
export const RELEASES = Object.keys(FIXTURE_TIMES) as Release[]

/** Options that also open the stores of 9a4394ee whose key files have a passphrase. */
export const WITH_PASSPHRASE = { passphrase: async (): Promise<Buffer> => Buffer.from('correct horse') }

export function fixtureOf(release: string, name: string): string {
  return join(REPOSITORY, 'test/fixtures', release, name)
}

/** Unpacks an archive of a release into a scratch folder, which it returns. */
export async function unpacked(t: Assert, release: string, name: string): Promise<string> {
  const dir = scratchDir(t)
  await must('tar', ['-xJf', fixtureOf(release, name), '-C', dir])
  return dir
}

/**
 * Unpacks a release and returns the path of its executable. The release has its own addon, but uses the current
 * node_modules. yazl is a development dependency for this reason.
 */
export async function releasedDfs(t: Assert, release = 'c1b247c'): Promise<string> {
  const dir = await unpacked(t, release, 'dfs.tar.xz')
  linkModules(dir)
  return join(dir, 'dist/bin/dfs.js')
}

/** Sets this process's clock for the rest of a test, so that the history in a fixture never passes its retention. */
export function setClock(t: Assert, time: string): void {
  const { now } = Date
  const offsetMs = Date.parse(time) - now()
  Date.now = () => now() + offsetMs
  t.teardown(
    () => {
      Date.now = now
    },
    { force: true, order: Infinity },
  )
}

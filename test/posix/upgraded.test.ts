/**
 * A daemon keeps running while its installation is missing for some seconds and is then replaced by another version.
 */
import test from 'brittle'
import { cpSync, mkdirSync, readdirSync, readFileSync, renameSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { randomBytes } from 'node:crypto'
import type { DriveStatus } from '../../lib/api.js'
import { withMount } from '../helpers/mount.js'
import { REPOSITORY, run } from '../helpers/run.js'

/** Copies the built program, without tests, to `to`. */
function install(to: string): void {
  mkdirSync(to)
  for (const part of ['package.json', 'prebuilds', 'mount/native', 'dist/bin', 'dist/packed', 'dist/lib', 'dist/mount'])
    cpSync(join(REPOSITORY, part), join(to, part), { recursive: true })
  symlinkSync(join(REPOSITORY, 'node_modules'), join(to, 'node_modules'))
}

/** Changes the build id, so that the installation counts as another version. */
function makeLater(program: string): void {
  const packed = join(program, 'dist/packed')
  const id = readFileSync(join(packed, 'id'), 'latin1')
  for (const name of readdirSync(packed))
    writeFileSync(
      join(packed, name),
      readFileSync(join(packed, name), 'utf8').replaceAll(id, [...id].reverse().join('')),
    )
}

test('a daemon goes on without its program, and says when another is installed', async (t) => {
  // withMount provides a drive and cleans it up. Its own daemon is not needed, so it is stopped at once.
  const mount = await withMount(t)
  await mount.unmount()
  const [program, away, second] = ['program', 'away', 'second'].map((name) => join(mount.scratch, name)) as [
    string,
    string,
    string,
  ]
  install(program)
  mkdirSync(second)
  const dfs = (from: string, ...args: string[]) =>
    run(process.execPath, [join(from, 'dist/bin/dfs.js'), '--store', mount.store!, ...args], {
      env: { ...process.env, DFS_DISCOVERY: 'none', NODE_HOST: '127.0.0.1' },
      timeoutMs: 60_000,
    })
  const ok = async (from: string, ...args: string[]) => {
    const { code, stdout, stderr } = await dfs(from, ...args)
    if (code !== 0) throw new Error(`dfs ${args.join(' ')}: ${stderr}`)
    return stdout
  }
  const warnings = async (from: string) => (JSON.parse(await ok(from, 'status', '--json')) as DriveStatus).warnings

  await ok(program, 'mount', mount.dir)
  t.alike(await warnings(program), [])
  renameSync(program, away)
  // Nothing has been written yet, so no thread for sealing, verifying or checkpoints has been needed so far.
  const content = randomBytes(12_000_000)
  writeFileSync(join(mount.dir, 'photo'), content)
  await ok(REPOSITORY, 'sync')
  await ok(REPOSITORY, 'scrub')
  await ok(REPOSITORY, 'gc')
  await ok(REPOSITORY, 'mount', second)
  t.ok(readFileSync(join(second, 'photo')).equals(content), 'what was written without the program is there')
  await ok(REPOSITORY, 'unmount', second)

  makeLater(away)
  const [said, ...rest] = (await warnings(away)) ?? []
  t.ok(/run dfs .*restart/.test(said ?? ''), 'a command of another version says how to renew the daemon')
  t.is(rest.length, 0)
  const http = await dfs(away, 'http', 'on')
  t.ok(
    http.code === 1 && /was upgraded while .*; run dfs .*restart/.test(http.stderr),
    `half of the new one is not loaded: ${http.stderr}`,
  )
})

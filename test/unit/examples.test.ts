/**
 * Type-checks the programs in docs/examples/, runs them as their first lines describe, and checks their effect on a
 * node's drive.
 */
import test from 'brittle'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { copyFileSync, mkdirSync, readdirSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { createToken } from '../../lib/gateway/tokens.js'
import { httpNode } from '../helpers/http.js'
import { must, REPOSITORY } from '../helpers/run.js'
import { scratchDir } from '../helpers/scratch.js'

test('the programs of docs/examples do what they say, over the network', async (t) => {
  const node = await httpNode(t)
  const { fs } = node.drive
  const dir = scratchDir(t)
  mkdirSync(join(dir, 'node_modules'))
  symlinkSync(REPOSITORY, join(dir, 'node_modules/dfs'))
  symlinkSync(join(REPOSITORY, 'node_modules/isomorphic-git'), join(dir, 'node_modules/isomorphic-git'))
  const names = readdirSync(join(REPOSITORY, 'docs/examples')).filter((name) => name.endsWith('.mjs'))
  t.alike(names.sort(), ['backup.mjs', 'git.mjs', 'watch.mjs'])
  for (const name of names) copyFileSync(join(REPOSITORY, 'docs/examples', name), join(dir, name))
  const options = [
    '--noEmit',
    '--allowJs',
    '--checkJs',
    '--ignoreConfig',
    '--strict',
    '--skipLibCheck',
    '--module',
    'nodenext',
    '--target',
    'esnext',
    '--types',
    'node',
    '--typeRoots',
    join(REPOSITORY, 'node_modules/@types'),
    '--preserveSymlinks',
  ]
  await must(process.execPath, [
    join(REPOSITORY, 'node_modules/@typescript/native/bin/tsc'),
    ...options,
    ...names.map((name) => join(dir, name)),
  ])

  const env = {
    PATH: process.env.PATH,
    HOME: dir,
    DFS_NODE: `http://${node.server.address}`,
    DFS_TOKEN: createToken(node.access, { mayWrite: true }).secret,
  }
  const example = (name: string, ...args: string[]): Promise<string> =>
    must(process.execPath, [join(dir, name), ...args], { cwd: dir, env })
  const folder = join(dir, 'documents')
  mkdirSync(join(folder, 'letters'), { recursive: true })
  writeFileSync(join(folder, 'letters/a.txt'), 'dear a')
  writeFileSync(join(folder, 'b.txt'), 'b')
  t.is(await example('backup.mjs', folder, '/backup'), '2 copied\n')
  writeFileSync(join(folder, 'b.txt'), 'changed')
  t.is(await example('backup.mjs', folder, '/backup'), '1 copied\n', 'only what has changed')
  t.is(
    (await fs.readFile('/backup/letters/a.txt', 'utf8')) + (await fs.readFile('/backup/b.txt', 'utf8')),
    'dear achanged',
  )

  t.ok(/^\w{7} first\n$/.test(await example('git.mjs', '/backup', 'first')))
  await fs.unlink('/backup/b.txt')
  t.ok(/^\w{7} second\n\w{7} first\n$/.test(await example('git.mjs', '/backup', 'second')))

  const watcher = spawn(process.execPath, [join(dir, 'watch.mjs'), folder, '/photos'], {
    cwd: dir,
    env,
    stdio: ['ignore', 'pipe', 'inherit'],
  })
  const ended = once(watcher, 'exit')
  t.teardown(async () => {
    watcher.kill('SIGKILL')
    await ended
  })
  let said = ''
  watcher.stdout.on('data', (part: Buffer) => (said += part.toString()))
  const hears = async (line: string): Promise<void> => {
    while (!said.includes(line)) {
      if (watcher.exitCode !== null) throw new Error(`watch.mjs has ended: ${said}`)
      await new Promise((resolve) => setTimeout(resolve, 20))
    }
  }
  await hears('watching')
  writeFileSync(join(folder, 'photo.jpg'), 'a photo')
  await hears('photo.jpg\n')
  t.is(await fs.readFile('/photos/photo.jpg', 'utf8'), 'a photo')
  t.alike(await fs.readdir('/photos'), ['photo.jpg'])
  watcher.kill('SIGINT')
  t.is((await ended)[0], 0)
})

/** Command aliases, and the hint that put prints about getting the files back. */
import test from 'brittle'
import { mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { shellWord } from '../../lib/util/shell-word.js'
import { DFS, makeCli } from '../helpers/cli.js'
import { need } from '../helpers/programs.js'
import { must } from '../helpers/run.js'
import { longTest } from '../helpers/long-test.js'

const ERASE_LINE = '\r\u001b[K'

/** Removes the progress lines that a slow copy draws and erases again. A line with an escape or a newline stays. */
function withoutProgress(output: string): string {
  const parts = output.split(ERASE_LINE)
  const isProgress = (part: string, i: number): boolean =>
    i > 0 && i < parts.length - 1 && !part.includes('\n') && !part.includes('\u001b')
  return parts.filter((part, i) => !isProgress(part, i)).join('')
}

test('upload, list, download and delete are put, ls, get and rm', async (t) => {
  const cli = makeCli(t)
  await cli.ok('create')
  writeFileSync(join(cli.dir, 'a'), 'text')
  t.is(await cli.ok('upload', 'a', '/b'), '', 'nothing is said where nobody reads')
  t.is(await cli.ok('list', '/'), 'b\n')
  await cli.ok('download', '/b', 'c')
  t.is(readFileSync(join(cli.dir, 'c'), 'utf8'), 'text')
  await cli.ok('delete', '/b')
  t.is(await cli.ok('ls', '/'), '')
  t.ok((await cli.ok('upload', '--help')).includes('Copies files and folders from this machine'))
  const [code, message] = await cli.fails('download')
  t.is(code, 2)
  t.ok(message.includes('dfs download --help'), message)
})

test('on a terminal put ends with the command that gets the files back', async (t) => {
  need('script')
  const cli = makeCli(t)
  await cli.ok('create')
  const names = ['plain.txt', "it's $(touch x)", 'a\u001b[31m\nb']
  for (const name of names) writeFileSync(join(cli.dir, name), name)
  mkdirSync(join(cli.dir, 'folder'))
  const env = {
    PATH: process.env.PATH,
    HOME: cli.dir,
    DFS_STORE: cli.store,
    DFS_DISCOVERY: 'none',
    NODE_HOST: '127.0.0.1',
  }
  const onTerminal = async (...args: string[]): Promise<string> =>
    withoutProgress(
      await must(
        'script',
        ['-qec', [process.execPath, DFS, ...args].map((word) => shellWord(Buffer.from(word))).join(' '), '/dev/null'],
        { cwd: cli.dir, env: { ...env, SHELL: '/bin/bash' } },
      ),
    ).replaceAll('\r\n', '\n')
  t.is(await onTerminal('put', 'plain.txt', '/'), 'dfs get /plain.txt .\n')
  t.is(await onTerminal('put', '-r', 'folder', '/new'), 'dfs get -r /new .\n')
  t.is(await onTerminal('--quiet', 'put', 'plain.txt', '/'), '')
  t.absent((await onTerminal('put', '--json', 'plain.txt', '/')).includes('dfs get'))

  const line = await onTerminal('put', ...names, '/')
  t.is(line.split('\n').length, 2, 'one line, whatever the names hold')
  t.absent(line.includes('\u001b'))
  for (const name of names) rmSync(join(cli.dir, name))
  await must('bash', ['-c', line.replace(/^dfs/, `'${process.execPath}' '${DFS}'`)], { cwd: cli.dir, env })
  for (const name of names) t.is(readFileSync(join(cli.dir, name), 'utf8'), name)
})

test('a name becomes one word of a shell, byte by byte', async (t) => {
  for (const name of [
    Buffer.from('plain'),
    Buffer.from(''),
    Buffer.from('ü ñ 猫'),
    Buffer.from("'"),
    Buffer.from('a\\b\n1'),
    Buffer.from([0x2f, 0xff, 0x31, 0x27]),
    Buffer.from('\u202etxt'),
  ]) {
    const word = shellWord(name)
    t.ok(/^[^\p{C}]*$/u.test(word), word)
    t.is(await must('bash', ['-c', `printf %s ${word} | od -An -v -tx1 | tr -d ' \\n'`]), name.toString('hex'))
  }
})

longTest('dfs changes lists, and dfs undo takes an ID or a span of time', async (t) => {
  const cli = makeCli(t)
  await cli.ok('create')
  await cli.ok('mkdir', '/a', '/b')
  const [id] = (await cli.ok('changes')).split('  ')
  t.is(await cli.ok('undo', id, '--dry-run', '--except', '/b'), 'added /a/\n')
  t.ok((await cli.fails('undo'))[1].includes('--since'))
  t.ok((await cli.fails('undo', '--since', '1h', '--device', 'other'))[1].includes('no changes'))
  t.is(await cli.ok('undo', '--since', '1h', '--except', '/b'), 'added /a/\nUndone.\n')
  t.is((await cli.ok('ls', '/')).trim().replace('/', ''), 'b')
})

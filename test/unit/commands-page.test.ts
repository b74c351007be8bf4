/** The command reference and the man page are generated from the definitions of the commands. */
import test from 'brittle'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { COMMANDS } from '../../bin/commands/index.js'
import { must, REPOSITORY } from '../helpers/run.js'

const generate = (...args: string[]): Promise<string> =>
  must(process.execPath, [join(REPOSITORY, 'dist/test/docs/commands-page.js'), ...args])

test('docs/reference/commands.md is up to date', async (t) => {
  const committed = readFileSync(join(REPOSITORY, 'docs/reference/commands.md'), 'utf8').split('\n')
  const generated = (await generate('--print')).split('\n')
  const changed = generated.find((line, i) => line !== committed[i])
  t.is(changed, undefined, 'if a line differs, run npm run docs')
  t.is(committed.length, generated.length)
})

test('the man page has every command, with its options and examples', async (t) => {
  const page = await generate('--man', '1.2.3', '2026-01-02')
  t.ok(page.startsWith('.TH DFS 1 2026-01-02 "dfs 1.2.3"'))
  t.alike(
    COMMANDS.map(({ name }) => name).filter((name) => !new RegExp(`(\\.SS "|as \\\\fB)dfs ${name}\\b`).test(page)),
    [],
  )
  for (const text of ['\\-\\-store <dir>', 'dfs service install', '\\-\\-memory\\-max', 'dfs mount \\(ti/drive'])
    t.ok(page.includes(text), text)
  t.alike(
    page.split('\n').filter((line) => /^[.']/.test(line) && !/^\.(TH|S[HS]|[PTH]P|R[SE]|PD|[BI]R?|nh|ad)\b/.test(line)),
    [],
    'no text is taken for a request',
  )
})

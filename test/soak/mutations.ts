/**
 * npm run soak -- mutations [NAME...]
 *
 * Breaks the merge by one mutation of mutation-list.ts at a time, in a copy of the build, and runs the merge's tests until
 * one fails. It fails if a mutation survives, unless the list says why it is harmless.
 */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { cpSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { parseArgs } from 'node:util'
import { transformSync } from 'esbuild'
import { REPOSITORY } from '../helpers/run.js'
import { MUTATIONS, type Mutation } from './mutation-list.js'

/**
 * None may start a process, because the soak kills a test that has failed. The comparisons with releases are left out, because they notice any change without knowing
 * what is right.
 */
const TESTS = [
  'properties/outcomes',
  'properties/joined-logs',
  'properties/inherited-permissions',
  'properties/reviewed-loss',
  'properties/loss',
  'unit/private-merges',
  'properties/journals',
  'unit/merge',
  'properties/edits',
  'properties/append',
  'properties/agreement',
  'properties/merge',
  'properties/convergence',
  'network/appended-data',
]
/** A broken rule may loop. */
const LIMIT_MS = 10 * 60_000

const names = parseArgs({ allowPositionals: true }).positionals
if (names.some((name) => !Object.hasOwn(MUTATIONS, name))) {
  console.error(`The mutations are: ${Object.keys(MUTATIONS).join(', ')}`)
  process.exit(2)
}

const root = mkdtempSync(join(tmpdir(), 'dfs-mutations-'))
process.on('exit', () => rmSync(root, { recursive: true, force: true }))
const interruption = new AbortController()
for (const signal of ['SIGINT', 'SIGTERM'] as const) process.on(signal, () => interruption.abort())

/** The first test that fails, or undefined if all pass. */
async function firstFailure(): Promise<string | undefined> {
  const child = spawn(process.execPath, [join(root, 'dist/test/load.js'), '--quick', ...TESTS], {
    stdio: ['ignore', 'pipe', 'pipe'],
    env: { ...process.env, TMPDIR: join(root, 'tmp') },
    timeout: LIMIT_MS,
    signal: interruption.signal,
  })
  const ended = once(child, 'close') as Promise<[number | null, string | null]>
  let stderr = ''
  child.stderr.setEncoding('utf8').on('data', (text: string) => (stderr += text))
  let [file, title] = [0, '']
  let hasFailed = false
  createInterface({ input: child.stdout }).on('line', (line) => {
    if (hasFailed) return
    if (/^ok \d+ - end of /.test(line)) file++
    if (line.startsWith('# ')) title = line.slice(2)
    hasFailed = /^\s*not ok /.test(line)
    if (hasFailed) child.kill('SIGKILL')
  })
  const [code, signal] = await ended
  if (code === 0 && !hasFailed) return undefined
  const crash = hasFailed ? '' : ` (${signal ?? /^\w*Error.*/m.exec(stderr)?.[0] ?? `exit code ${code}`})`
  return `${TESTS[file]}: ${title}${crash}`
}

async function failureWith({ file, from, to }: Mutation): Promise<string | undefined> {
  const built = `dist/lib/tree/${file}.js`
  const source = readFileSync(join(REPOSITORY, `lib/tree/${file}.ts`), 'utf8').replace(from, () => to)
  writeFileSync(join(root, built), transformSync(source, { loader: 'ts', target: 'es2022' }).code)
  try {
    return await firstFailure()
  } finally {
    cpSync(join(REPOSITORY, built), join(root, built))
  }
}

for (const name of readdirSync(REPOSITORY)) {
  if (name === 'dist') cpSync(join(REPOSITORY, name), join(root, name), { recursive: true })
  else symlinkSync(join(REPOSITORY, name), join(root, name))
}
mkdirSync(join(root, 'tmp'))

const broken = await firstFailure()
if (broken) {
  console.error(`A test fails without any mutation. ${broken}`)
  process.exit(1)
}
const chosen = names.length > 0 ? names : Object.keys(MUTATIONS)
let survivors = 0
for (const name of chosen) {
  const [failure, { harmless }] = [await failureWith(MUTATIONS[name]), MUTATIONS[name]]
  if (!failure && !harmless) survivors++
  console.log(`${name.padEnd(30)}${failure ?? (harmless ? `harmless: ${harmless}` : 'SURVIVED')}`)
}
console.log(`${survivors} of ${chosen.length} mutations survived`)
process.exitCode = survivors > 0 ? 1 : 0

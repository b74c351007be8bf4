/** `npm run bench -- [NAME] [OPTION...]` and `npm run soak -- NAME [OPTION...]`. `--list` shows the names. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { fileURLToPath } from 'node:url'
import { CATALOG, DEFAULTS, type Script } from './catalog.js'

const USAGE_EXIT_CODE = 2

function list(kind: string): string {
  const lines = Object.entries(CATALOG[kind]).map(([name, { about }]) => `  ${name.padEnd(12)}${about}`)
  return `npm run ${kind} -- NAME [OPTION...]\n\n${lines.join('\n')}`
}

async function run({ file, threads }: Script, args: string[]): Promise<number> {
  const path = fileURLToPath(new URL(`../${file}.js`, import.meta.url))
  const env = threads ? { ...process.env, UV_THREADPOOL_SIZE: String(threads) } : process.env
  const child = spawn(process.execPath, [path, ...args], { stdio: 'inherit', env })
  // The terminal sends Ctrl-C to the script too, which then needs time to clean up.
  process.on('SIGINT', () => {})
  process.on('SIGTERM', () => child.kill('SIGTERM'))
  const [code] = (await once(child, 'exit')) as [number | null]
  return code ?? 1
}

const [kind, ...args] = process.argv.slice(2)
const name = args[0]?.startsWith('-') === false ? args.shift() : DEFAULTS[kind]
if (args[0] === '--list') {
  console.log(list(kind))
} else if (name === undefined || !Object.hasOwn(CATALOG[kind], name)) {
  console.error(`${name === undefined ? '' : `There is no '${name}'. `}Usage: ${list(kind)}`)
  process.exitCode = USAGE_EXIT_CODE
} else {
  process.exitCode = await run(CATALOG[kind][name], args)
}

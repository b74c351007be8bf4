/** Runs npm as a user would. */
import { run, type Ran } from './run.js'

/** Leaves out the variables that `npm run` sets for this clone, but keeps the machine's settings for downloads. */
export function npm(args: string[], cwd: string): Promise<Ran> {
  const env = Object.fromEntries(
    Object.entries(process.env).filter(([name]) => !/^npm_(?!config_(nodedir|registry))/.test(name)),
  )
  return run('npm', args, { cwd, env })
}

import { parseLines } from '../../lib/config.js'

/** The settings of dfs in the text of a `.env` file. */
export function parseEnv(text: string, env: NodeJS.ProcessEnv = process.env): Record<string, string> {
  return Object.fromEntries([...parseLines(text, env).entries].map(([name, { value }]) => [name, value]))
}

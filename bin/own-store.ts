/**
 * What a message tells to run next is about the store that this command was given: with `--store S`, `dfs key` becomes
 * `dfs --store S key`. Messages come from all parts of dfs, and most do not know how the command was called.
 */
import { shellWord } from './shell-word.js'

/** Matches `dfs ` before a command, except in a usage message and in quotes, which name another store's mount. */
function beforeCommand(commands: readonly string[]): RegExp {
  return new RegExp(
    `(?<!['"\\w/-]|\\ba )dfs (?=(?:${commands.join('|')})\\b(?! (?:\\w+ )?(?:wants|takes|--help)\\b))`,
    'g',
  )
}

/** What is to be run on another device. */
const ELSEWHERE = /\bthere\b(?! is\b| are\b)|\banother\b|\bon a device\b|\bon it\b|\bother machine\b/

/** `commands`: those that work on a store. `isUsage`: only what follows the first semicolon says what to do. */
export function aboutStore(text: string, store: string, commands: readonly string[], isUsage = false): string {
  const start = isUsage ? text.indexOf(';') : 0
  if (start < 0) return text
  const option = `dfs --store ${shellWord(Buffer.from(store))} `
  const command = beforeCommand(commands)
  const clauses = text.slice(start).split(/(?<=[;,.:] )/)
  return text.slice(0, start) + clauses.map((c) => (ELSEWHERE.test(c) ? c : c.replace(command, () => option))).join('')
}

/**
 * Adds the current store to the commands that a message suggests: with `--store S`, `dfs key` becomes `dfs --store S
 * key`. Messages come from all parts of dfs, and most parts do not know how the command was called.
 */
import { shellWord } from '../lib/util/shell-word.js'

/** Matches `dfs ` before a command, except in a usage message and in quotes, which name another store's mount. */
function beforeCommand(commands: readonly string[]): RegExp {
  return new RegExp(
    `(?<!['"\\w/-]|\\ba )dfs (?=(?:${commands.join('|')})\\b(?! (?:\\w+ )?(?:wants|takes|expects|requires|works only|--help)\\b))`,
    'g',
  )
}

/** Matches a clause that suggests a command for another device. */
const ELSEWHERE =
  /\bthere\b(?! is\b| are\b)|\banother\b|\bon (?:a|that|the other|the new|the remote) device\b|\bon it\b|\bother machine\b/

/** `commands`: the commands that work on a store. `isUsage`: only the text after the first semicolon is advice. */
export function aboutStore(text: string, store: string, commands: readonly string[], isUsage = false): string {
  const start = isUsage ? text.indexOf(';') : 0
  if (start < 0) return text
  const option = `dfs --store ${shellWord(Buffer.from(store))} `
  const command = beforeCommand(commands)
  const clauses = text.slice(start).split(/(?<=[;,.:] )/)
  return text.slice(0, start) + clauses.map((c) => (ELSEWHERE.test(c) ? c : c.replace(command, () => option))).join('')
}

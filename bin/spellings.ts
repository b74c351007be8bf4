/** Lets `list` and `remove` work for the commands that have other words for them. */
import { ifThere } from '../lib/errors.js'
import type { Context } from './context.js'

const MEANINGS: Record<string, string[] | undefined> = {
  'devices list': [],
  'peers list': [],
  'quorum list': [],
  'config remove': ['unset'],
  'invite remove': ['--cancel'],
  'passphrase remove': ['--remove'],
  'peers remove': ['--forget'],
  'records remove': ['delete'],
  'service remove': ['uninstall'],
  'share remove': ['--end'],
  'token remove': ['revoke'],
}

/** `at` is the index of the command's name. */
export function respell(args: string[], at: number): string[] {
  const [command, word, next = '-'] = args.slice(at)
  // Without an id, the word is the path of a file to share.
  const meaning = command === 'share' && next.startsWith('-') ? undefined : MEANINGS[`${command} ${word}`]
  return meaning ? args.toSpliced(at + 1, 1, ...meaning) : args
}

/** Whether an argument that is usually a path is this word. A file of that name takes precedence. */
export async function means(word: 'list' | 'remove', context: Context, argument: string | undefined): Promise<boolean> {
  return argument === word && !(await ifThere((await context.drive()).lstat(await context.path(argument))))
}

/** What to use instead of a command that other programs have. */
export const SUGGESTIONS = new Map([
  ['history', 'use dfs log PATH to list versions, or dfs trash to list what was deleted'],
  ['init', 'use dfs mount DIR, which creates a drive if there is none, or dfs create'],
])

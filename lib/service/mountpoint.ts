import { realpath } from 'node:fs/promises'
import { basename, dirname, join, resolve } from 'node:path'
import { within } from '../util/wait.js'
import { mkdirSync } from '../util/store-fs.js'
import { orElse } from '../util/processes.js'

/** A mount whose daemon hangs answers nothing, for ever. */
const ANSWER_MS = 2000

/**
 * `dir` absolute and without symlinks, the name by which the daemon knows a
 * mount. The last name is left as it is where it cannot be looked at: a mount
 * whose daemon died or does not answer, or nothing at all. Never throws.
 */
export async function canonicalDir(dir: string): Promise<string> {
  const full = resolve(dir)
  return (await answered(realpath(full))) ?? join((await answered(realpath(dirname(full)))) ?? dirname(full), basename(full))
}

/** What a call on a file system gives; undefined if it fails, or does not end in time. */
export function answered<T>(call: Promise<T>): Promise<T | undefined> {
  return within(ANSWER_MS, call.catch(() => undefined))
}

/**
 * Makes `dir` if it is missing; not those above it, for that is more often a
 * mistyped path than a wish. True if it was made. Whatever else is wrong with it
 * the mount will say.
 */
export async function makeMountpoint(dir: string): Promise<boolean> {
  // In a user's folder, one of root's would keep that user from mounting there later.
  return orElse(false, () => mkdirSync(dir, { mode: 0o755 }) !== undefined)
}

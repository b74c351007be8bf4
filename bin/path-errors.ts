/** Explains what is wrong with a local path that the user has given. Such errors are not bugs in dfs. */
import { lstatSync, statSync } from 'node:fs'
import { dirname } from 'node:path'
import { codeOf, fail, type DfsError, type DfsErrorCode } from '../lib/errors.js'

const PROBLEMS: Partial<Record<string, string>> = {
  ENOENT: 'no such file or folder; check the path, and create any missing parent folders',
  EEXIST: 'already exists; choose a different name',
  ENOTDIR: 'a part of this path is a file, not a folder',
  EISDIR: 'is a folder; give the name of a file',
  ENOTEMPTY: 'the folder is not empty',
  ELOOP: 'too many levels of symlinks',
  ENAMETOOLONG: 'the name is too long',
}

/** Explains a system error about a path. Files inside the store are excluded, because dfs chooses their names. */
export function pathError(error: unknown, store: string | undefined): DfsError | undefined {
  const { code = '', path } = (error ?? {}) as NodeJS.ErrnoException
  const problem = PROBLEMS[code]
  if (problem === undefined || typeof path !== 'string') return undefined
  if (store !== undefined && path.startsWith(`${store}/`)) return undefined
  return fail(code as DfsErrorCode, `${path}: ${problem}`, error)
}

/** Throws an error with `code` if the absolute path `store` is not a folder and cannot become one. */
export function checkStorePath(store: string, code: DfsErrorCode): void {
  const problem = folderProblem(store)
  if (problem !== undefined)
    throw fail(code, `cannot use ${store} as the store: ${problem}; choose a folder with --store`)
}

function folderProblem(path: string): string | undefined {
  try {
    return statSync(path).isDirectory() ? undefined : `${path} is a file, not a folder`
  } catch (error) {
    const code = codeOf(error)
    if (code === 'ELOOP' || code === 'ENAMETOOLONG') return PROBLEMS[code]
    // Other errors, such as missing permissions, are explained where they occur.
    if (code !== 'ENOENT' && code !== 'ENOTDIR') return undefined
    if (code === 'ENOENT' && lstatSync(path, { throwIfNoEntry: false }))
      return `${path} is a symlink to a missing folder`
    return folderProblem(dirname(path))
  }
}

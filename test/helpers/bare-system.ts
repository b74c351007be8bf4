/**
 * Loaded with `node --import`: hides /proc and /sys from dfs. If TEST_PLATFORM is set, dfs also sees it as
 * `process.platform`. Node itself and the packages in node_modules still see the real system.
 */
import fs from 'node:fs'
import { syncBuiltinESMExports } from 'node:module'

type Call = (path: unknown, ...rest: unknown[]) => unknown

function isHidden(path: unknown): boolean {
  return /^\/(proc|sys)(\/|$)/.test(String(path))
}

function missing(path: unknown): Error {
  return Object.assign(new Error(`ENOENT: no such file or directory, '${String(path)}'`), { code: 'ENOENT', path })
}

function replace(module: object, name: string, instead: (path: unknown) => unknown): void {
  const calls = module as Record<string, Call>
  const real = calls[name]
  calls[name] = (path, ...rest) => (isHidden(path) ? instead(path) : real(path, ...rest))
}

for (const name of ['readFile', 'readlink', 'readdir', 'open', 'stat']) {
  replace(fs.promises, name, (path) => Promise.reject(missing(path)))
  replace(fs, `${name}Sync`, (path) => {
    throw missing(path)
  })
}
replace(fs, 'existsSync', () => false)
syncBuiltinESMExports()

const { platform } = process
const pretended = process.env.TEST_PLATFORM
if (pretended) {
  Object.defineProperty(process, 'platform', {
    get: () => {
      const caller = new Error().stack!.split('\n')[2] ?? ''
      return caller.includes('/dist/') && !caller.includes('/node_modules/') ? pretended : platform
    },
  })
}

/** File and process helpers for the package build. */
import { spawnSync } from 'node:child_process'
import { chmodSync, copyFileSync, existsSync, mkdirSync, readdirSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'

/** A failure with a message for the user. */
export class PackageError extends Error {}

/** Lists the regular files below `dir`, sorted and relative to it. */
export function filesIn(dir) {
  return readdirSync(dir, { withFileTypes: true })
    .flatMap((entry) => {
      if (entry.isDirectory()) return filesIn(join(dir, entry.name)).map((file) => join(entry.name, file))
      return entry.isFile() ? [entry.name] : []
    })
    .sort()
}

export function write(path, content, mode = 0o644) {
  mkdirSync(dirname(path), { recursive: true })
  writeFileSync(path, content)
  chmodSync(path, mode)
}

/** The copy gets `mode`, so that the umask of the clone does not reach the package. */
export function copy(from, to, mode = 0o644) {
  mkdirSync(dirname(to), { recursive: true })
  copyFileSync(from, to)
  chmodSync(to, mode)
}

export function hasProgram(name) {
  return (process.env.PATH ?? '').split(':').some((dir) => existsSync(join(dir, name)))
}

/** Runs a program and returns its standard output. Throws PackageError if it fails. */
export function output(program, args, options = {}) {
  const run = spawnSync(program, args, { encoding: 'utf8', maxBuffer: Infinity, ...options })
  if (run.error) throw new PackageError(`cannot run ${program} (${run.error.code})`)
  if (run.status !== 0) throw new PackageError(`${[program, ...args].join(' ')} failed:\n${run.stderr.trim()}`)
  return run.stdout
}

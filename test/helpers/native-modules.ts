/** Finds the packages with native code, in the lock file and in an installation. */
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { REPOSITORY } from './run.js'

/** The fields of a package.json, or of a package in the lock file. */
export interface Manifest {
  version: string
  dependencies?: Record<string, string>
  optionalDependencies?: Record<string, string>
  peerDependencies?: Record<string, string>
  bundleDependencies?: string[]
  os?: string[]
  cpu?: string[]
  inBundle?: boolean
}

export function manifestIn(dir: string): Manifest {
  return JSON.parse(readFileSync(join(dir, 'package.json'), 'utf8')) as Manifest
}

/** The packages of the lock file by their folders, such as node_modules/sax. The folder of dfs itself is ''. */
export function lockedPackages(): Record<string, Manifest> {
  const lock = readFileSync(join(REPOSITORY, 'package-lock.json'), 'utf8')
  return (JSON.parse(lock) as { packages: Record<string, Manifest> }).packages
}

/** The version range of each package that may be loaded at run time. */
export function rangesOf(manifest: Manifest): Record<string, string> {
  return { ...manifest.peerDependencies, ...manifest.dependencies, ...manifest.optionalDependencies }
}

/** The folder in which Node finds the package `name` for a module in the folder `from`. */
export function resolvePackage(from: string, name: string, exists: (dir: string) => boolean): string | undefined {
  const dir = join(from, 'node_modules', name)
  if (exists(dir)) return dir
  return dirname(from) === from ? undefined : resolvePackage(dirname(from), name, exists)
}

/** Whether the package in `dir` has a binary, or compiles one. */
export function hasNativeCode(dir: string): boolean {
  return readdirSync(dir, { withFileTypes: true }).some((entry) =>
    entry.isDirectory()
      ? entry.name !== 'node_modules' && hasNativeCode(join(dir, entry.name))
      : /^binding\.gyp$|\.(node|so(\.\d+)*)$/.test(entry.name),
  )
}

/** 'NAME VERSION' of each native module that the dfs in `home` loads, directly or through other packages. */
export function nativeModulesOf(home: string): string[] {
  const dirs = new Set([home])
  for (const from of dirs) {
    for (const name of Object.keys(rangesOf(manifestIn(from)))) {
      const dir = resolvePackage(from, name, (dir) => existsSync(join(dir, 'package.json')))
      if (dir) dirs.add(dir)
    }
  }
  dirs.delete(home)
  return [...dirs].filter(hasNativeCode).map((dir) => labelOf(dir, manifestIn(dir)))
}

/** Those of `modules` that the lock file does not have in that version. */
export function untested(modules: string[]): string[] {
  const locked = new Set(Object.entries(lockedPackages()).map(([dir, manifest]) => labelOf(dir, manifest)))
  return modules.filter((module) => !locked.has(module))
}

function labelOf(dir: string, { version }: Manifest): string {
  return `${dir.split('node_modules/').at(-1)} ${version}`
}

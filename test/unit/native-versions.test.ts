/**
 * npm ignores the lock file of a package that it installs. Users get the tested version of a native module only if
 * every dependency on the way to it is fixed (docs/internals/architecture.md#build).
 */
import test from 'brittle'
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import {
  hasNativeCode,
  lockedPackages,
  manifestIn,
  rangesOf,
  resolvePackage,
  type Manifest,
} from '../helpers/native-modules.js'
import { REPOSITORY } from '../helpers/run.js'

type Packages = Record<string, Manifest>

interface Dependency {
  from: string
  to: string
  range: string
}

/** The dependencies of dfs and of all the packages that it needs at run time. */
function dependenciesIn(packages: Packages): Dependency[] {
  const all: Dependency[] = []
  const dirs = new Set([''])
  for (const from of dirs) {
    for (const [name, range] of Object.entries(rangesOf(packages[from]))) {
      const to = resolvePackage(from, name, (dir) => dir in packages)
      if (to === undefined) continue
      all.push({ from, to, range })
      dirs.add(to)
    }
  }
  return all
}

/** The dependencies on the way to a native module for which npm may choose another version than the locked one. */
function looseDependencies(packages: Packages, isNative: (dir: string) => boolean): string[] {
  const all = dependenciesIn(packages)
  const leading = new Set([...new Set(all.map(({ to }) => to))].filter(isNative))
  for (const dir of leading) for (const { from, to } of all) if (to === dir) leading.add(from)
  const isFixed = ({ from, to, range }: Dependency): boolean =>
    (packages[to].inBundle === true && (from === '' || packages[from].inBundle === true)) ||
    range.replace(/^npm:.+@/, '') === packages[to].version
  return all
    .filter((dependency) => leading.has(dependency.to) && !isFixed(dependency))
    .map(({ from, to, range }) => `${from || 'dfs'} needs ${to} ${range}`.replaceAll('node_modules/', ''))
}

test('every dependency on the way to a native module has an exact version, or is bundled', (t) => {
  const packages = lockedPackages()
  const manifest = manifestIn(REPOSITORY)
  t.alike(rangesOf(packages['']), rangesOf(manifest), 'the lock file has the ranges of package.json')
  t.alike(packages[''].bundleDependencies, manifest.bundleDependencies, 'and its bundle')
  const isNative = (dir: string): boolean => {
    if (packages[dir].os ?? packages[dir].cpu) return true
    if (existsSync(join(REPOSITORY, dir))) return hasNativeCode(join(REPOSITORY, dir))
    // npm has skipped an optional package, so its files are unknown.
    return dir.replace('node_modules/', '') in rangesOf(manifest)
  }
  t.ok(isNative('node_modules/sodium-native') && !isNative('node_modules/commander'))
  t.alike(looseDependencies(packages, isNative), [])
})

test('an exact version of a native module is not enough if another package asks for a range', (t) => {
  const looseWith = (...bundled: string[]): string[] => {
    const packages: Packages = {
      '': { version: '1.0.0', dependencies: { addon: '5.1.0', wrapper: '^2.0.0' } },
      'node_modules/addon': { version: '5.1.0' },
      'node_modules/wrapper': { version: '2.0.0', dependencies: { addon: '^5.0.0' } },
    }
    for (const name of bundled) packages[`node_modules/${name}`].inBundle = true
    return looseDependencies(packages, (dir) => dir === 'node_modules/addon')
  }
  const loose = ['dfs needs wrapper ^2.0.0', 'wrapper needs addon ^5.0.0']
  t.alike(looseWith(), loose)
  t.alike(looseWith('addon'), loose)
  t.alike(looseWith('addon', 'wrapper'), [])
})

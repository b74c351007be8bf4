/**
 * dist/ has two copies of the program: the compiler's output, in hundreds of files, and a few large bundles that start
 * in three quarters of the time (.ci/pack.mjs). After `tsc` alone, the compiler's output is newer and is used.
 */
import { statSync } from 'node:fs'

/** Returns the URL from which to load the module `name` of this folder. */
export function program(name: string): string {
  const packed = new URL(`../packed/${name}.js`, import.meta.url)
  return changedMs(packed) > changedMs(new URL('../tsconfig.tsbuildinfo', import.meta.url))
    ? packed.href
    : new URL(`./${name}.js`, import.meta.url).href
}

function changedMs(file: URL): number {
  return statSync(file, { throwIfNoEntry: false })?.mtimeMs ?? 0
}

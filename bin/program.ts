/**
 * The program lies in dist/ twice: as it was compiled, in hundreds of files, and packed into some that are large, from which it starts in three
 * quarters of the time (.ci/pack.mjs). After `tsc` alone the compiled one is newer, and runs.
 */
import { statSync } from 'node:fs'

/** Where the module `name` of this folder is to be loaded from. */
export function program(name: string): string {
  const packed = new URL(`../packed/${name}.js`, import.meta.url)
  return changedMs(packed) > changedMs(new URL('../tsconfig.tsbuildinfo', import.meta.url))
    ? packed.href
    : new URL(`./${name}.js`, import.meta.url).href
}

function changedMs(file: URL): number {
  return statSync(file, { throwIfNoEntry: false })?.mtimeMs ?? 0
}

/** Protects a secret that is redirected into a file, which a shell usually creates readable by everybody. */
import { fchmodSync, fstatSync } from 'node:fs'
import { orElse } from '../lib/util/processes.js'

const STDOUT = 1
const GROUP_AND_OTHERS = 0o077

/** If standard output is a file, restricts it to its owner. Returns false if others still have access to it. */
export function makeOutputPrivate(): boolean {
  const stats = orElse(undefined, () => fstatSync(STDOUT))
  if (!stats?.isFile() || (stats.mode & GROUP_AND_OTHERS) === 0) return true
  return orElse(false, () => {
    fchmodSync(STDOUT, stats.mode & 0o700)
    // Some file systems without permissions report success.
    return (fstatSync(STDOUT).mode & GROUP_AND_OTHERS) === 0
  })
}

/** Explains why a connection to a node has failed. */
import { fail, type DfsError } from '../errors.js'

export function unreachable({ origin }: URL, error: NodeJS.ErrnoException): DfsError {
  const why = error.code ?? error.message
  if (/CERT|UNABLE_TO_VERIFY/.test(why)) {
    const advice = 'if dfs has created it, set DFS_FINGERPRINT to the fingerprint that dfs status shows there'
    return fail('DAEMON_UNREACHABLE', `the certificate of ${origin} is not trusted (${why}); ${advice}`, error)
  }
  return fail(
    'DAEMON_UNREACHABLE',
    `cannot connect to ${origin} (${why}); check the address, and run dfs http on there if its HTTP server is off`,
    error,
  )
}

/** Explains why a connection to a node has failed. */
import { fail, type DfsError } from '../errors.js'

export function unreachable({ origin }: URL, error: NodeJS.ErrnoException): DfsError {
  const why = error.code ?? error.message
  if (/CERT|UNABLE_TO_VERIFY/.test(why)) {
    const advice = 'if it was made by --tls, set DFS_FINGERPRINT to the fingerprint that dfs status shows there'
    return fail('DAEMON_UNREACHABLE', `the certificate of ${origin} is not trusted (${why}); ${advice}`, error)
  }
  return fail(
    'DAEMON_UNREACHABLE',
    `no node answers at ${origin} (${why}); dfs http on starts its HTTP server there`,
    error,
  )
}

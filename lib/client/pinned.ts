/** A TLS connection to a node whose certificate is known by its fingerprint. */
import { isIP } from 'node:net'
import { connect, type TLSSocket } from 'node:tls'
import { fail } from '../errors.js'
import { unreachable } from './unreachable.js'

/**
 * Sends nothing before the certificate has been checked. Throws USAGE, DAEMON_UNREACHABLE, or EACCES if the certificate
 * does not match.
 */
export async function connectPinned(
  url: URL,
  fingerprint: string,
  options: { timeout: number; localAddress?: string },
): Promise<TLSSocket> {
  const wanted = digitsOf(fingerprint)
  if (!/^[\da-f]{64}$/.test(wanted))
    throw fail(
      'USAGE',
      'invalid fingerprint: expected 32 pairs of hexadecimal digits, as shown by dfs status on the remote device',
    )
  if (url.protocol !== 'https:') throw fail('USAGE', 'a fingerprint requires TLS; use a URL that starts with https://')
  const host = url.hostname.replace(/^\[|\]$/g, '')
  const socket = connect({
    ...options,
    host,
    port: Number(url.port || 443),
    rejectUnauthorized: false,
    ...(!isIP(host) && { servername: host }),
  })
  await new Promise<void>((resolve, reject) => {
    const giveUp = (): void => void socket.destroy(new Error(`no response within ${options.timeout / 1000} s`))
    socket
      .once('timeout', giveUp)
      .once('error', (error: Error) => reject(unreachable(url, error)))
      .once('secureConnect', () => {
        socket.off('timeout', giveUp)
        resolve()
      })
  })
  const found = socket.getPeerCertificate().fingerprint256
  if (found !== undefined && digitsOf(found) === wanted) return socket
  socket.destroy()
  throw fail(
    'EACCES',
    `the certificate of ${url.origin} has a different fingerprint (${found}); compare it with dfs status on that device`,
  )
}

function digitsOf(fingerprint: string): string {
  return fingerprint.replace(/[:\s]/g, '').toLowerCase()
}

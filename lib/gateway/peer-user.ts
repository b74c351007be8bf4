/**
 * Finds the local user at the other end of a loopback TCP connection, from the kernel's socket table (proc(5),
 * /proc/net/tcp).
 */
import { readFile } from 'node:fs/promises'
import { isIPv6, type Socket } from 'node:net'

/** For each table, the read that is queued but has not started yet. */
const coming = new Map<string, Promise<string>>()
const latest = new Map<string, Promise<unknown>>()

/**
 * Returns the peer's uid, or undefined if the peer is not on this machine or has closed its socket. Without /proc the
 * user is always unknown.
 */
export async function userAt(
  socket: Pick<Socket, 'remoteAddress' | 'remotePort' | 'localAddress' | 'localPort'>,
): Promise<number | undefined> {
  const { remoteAddress, remotePort, localAddress, localPort } = socket
  if (!remoteAddress || !localAddress || !isLoopback(remoteAddress)) return undefined
  // Look for the peer's socket: its local address is our remote address.
  const theirs = `${hexOf(remoteAddress, remotePort!)} ${hexOf(localAddress, localPort!)} `
  const table = await tableFromNow(isIPv6(remoteAddress) ? '/proc/net/tcp6' : '/proc/net/tcp')
  const at = table.indexOf(` ${theirs}`)
  if (at < 0) return undefined
  // sl, local_address, rem_address, st, tx:rx_queue, tr:tm->when, retrnsmt, uid, timeout, inode
  const fields = table.slice(at, table.indexOf('\n', at)).trim().split(/\s+/)
  // A closed socket has no inode and is listed as root's, whichever user owned it.
  return fields[8] === '0' ? undefined : Number(fields[6])
}

/**
 * Reads a socket table. That takes milliseconds, because the kernel scans all its hash buckets, so all callers that ask
 * before a read starts share it. An earlier read could name the previous owner of the port.
 */
function tableFromNow(path: string): Promise<string> {
  const known = coming.get(path)
  if (known) return known
  const next = Promise.resolve(latest.get(path)).then(() => {
    coming.delete(path)
    return readFile(path, 'latin1').catch((error: NodeJS.ErrnoException) => {
      if (error.code === 'ENOENT' || error.code === 'EACCES') return ''
      throw error
    })
  })
  coming.set(path, next)
  latest.set(
    path,
    next.catch(() => {}),
  )
  return next
}

export function isLoopback(address: string): boolean {
  return /^(127\.|::1$|::ffff:127\.)/.test(address)
}

/** Formats an address as in the table: 32-bit words in host byte order, which is little-endian wherever dfs runs. */
function hexOf(address: string, port: number): string {
  const bytes = isIPv6(address) ? bytesOf6(address) : Buffer.from(address.split('.').map(Number))
  return `${Buffer.from(bytes).swap32().toString('hex').toUpperCase()}:${port.toString(16).toUpperCase().padStart(4, '0')}`
}

function bytesOf6(address: string): Buffer {
  const mapped = /^::ffff:(\d+)\.(\d+)\.(\d+)\.(\d+)$/.exec(address)
  const bytes = Buffer.alloc(16)
  if (mapped) {
    bytes.writeUInt16BE(0xffff, 10)
    for (let i = 0; i < 4; i++) bytes[12 + i] = Number(mapped[i + 1])
  } else {
    // Only ::1 is a loopback address.
    bytes[15] = 1
  }
  return bytes
}

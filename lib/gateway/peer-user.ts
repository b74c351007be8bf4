/** Which user of this machine is at the other end of a TCP connection over loopback, by the kernel's table (proc(5), /proc/net/tcp). */
import { readFile } from 'node:fs/promises'
import { isIPv6, type Socket } from 'node:net'

/** A reading that has not begun yet, of each table. */
const coming = new Map<string, Promise<string>>()
const latest = new Map<string, Promise<unknown>>()

/** Undefined: the other end is not on this machine, or is gone. */
export async function userAt(
  socket: Pick<Socket, 'remoteAddress' | 'remotePort' | 'localAddress' | 'localPort'>,
): Promise<number | undefined> {
  const { remoteAddress, remotePort, localAddress, localPort } = socket
  if (!remoteAddress || !localAddress || !isLoopback(remoteAddress)) return undefined
  // Their end of it: what is local there is remote here.
  const theirs = `${hexOf(remoteAddress, remotePort!)} ${hexOf(localAddress, localPort!)} `
  const table = await tableFromNow(isIPv6(remoteAddress) ? '/proc/net/tcp6' : '/proc/net/tcp')
  const at = table.indexOf(` ${theirs}`)
  if (at < 0) return undefined
  // sl, local_address, rem_address, st, tx:rx_queue, tr:tm->when, retrnsmt, uid, timeout, inode
  const fields = table.slice(at, table.indexOf('\n', at)).trim().split(/\s+/)
  // A socket that its program has closed has no inode, and counts as root's, whoever it was.
  return fields[8] === '0' ? undefined : Number(fields[6])
}

/**
 * The kernel goes through all its buckets for it, which takes milliseconds. So one reading serves all who ask before it begins; an older
 * one may name whoever had the port before.
 */
function tableFromNow(path: string): Promise<string> {
  const known = coming.get(path)
  if (known) return known
  const next = Promise.resolve(latest.get(path)).then(() => {
    coming.delete(path)
    return readFile(path, 'latin1')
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

/** As the table has it: words of 32 bits in the machine's order, which is little-endian wherever dfs runs. */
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

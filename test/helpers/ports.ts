/**
 * Ports of loopback for servers that have to be told theirs. Each process takes whole blocks of ports, and holds a block by
 * listening on its first one. So no two test files can pick the same port, also while a server of one is down.
 */
import { createServer, type Server } from 'node:net'

/** Above well-known services and below the ports that connections are given (net.ipv4.ip_local_port_range): these may be taken before the server listens. */
const FIRST = 12_000
const BLOCK_PORTS = 100
const BLOCKS = 200

/** The ports of this process's block that were not given out yet. */
const unused: number[] = []

/** Nobody listens there, and no other call, in this process or another, has got the same. */
export async function freePorts(count: number): Promise<number[]> {
  const ports: number[] = []
  while (ports.length < count) {
    const port = unused.shift()
    if (port === undefined) await takeBlock()
    else if (await isFree(port)) ports.push(port)
  }
  return ports
}

export async function freePort(): Promise<number> {
  return (await freePorts(1))[0]
}

async function takeBlock(): Promise<void> {
  const start = Math.floor(Math.random() * BLOCKS)
  for (let i = 0; i < BLOCKS; i++) {
    const first = FIRST + ((start + i) % BLOCKS) * BLOCK_PORTS
    const holder = await listen(first)
    if (!holder) continue
    holder.unref()
    for (let port = first + 1; port < first + BLOCK_PORTS; port++) unused.push(port)
    return
  }
  throw new Error('all blocks of ports are taken')
}

async function isFree(port: number): Promise<boolean> {
  const server = await listen(port)
  return server !== undefined && new Promise((resolve) => server.close(() => resolve(true)))
}

function listen(port: number): Promise<Server | undefined> {
  const server = createServer((socket) => socket.destroy())
  return new Promise((resolve) => {
    server.once('error', () => resolve(undefined))
    server.listen(port, '127.0.0.1', () => resolve(server))
  })
}

/**
 * Loopback ports for servers that need a fixed port. Each process reserves whole blocks of ports by listening on the
 * first port of each block. So no two test files can pick the same port, even while a server is down.
 */
import { createServer, type Server } from 'node:net'

/**
 * Above the well-known services and below the ephemeral range (net.ipv4.ip_local_port_range), where an outgoing
 * connection could take a port before the server listens.
 */
const FIRST = 12_000
const BLOCK_PORTS = 100
const BLOCKS = 200

/** The ports in this process's block that have not been handed out yet. */
const unused: number[] = []

/** Returns ports that are unused and that no other call, in this process or another, has returned. */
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

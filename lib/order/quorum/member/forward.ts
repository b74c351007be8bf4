/** Joins sockets in the folder of the quorum to streams that lead to other devices. */
import { rmSync } from 'node:fs'
import { connect, createServer, type Server, type Socket } from 'node:net'
import type { Duplex } from 'node:stream'

/** Each gets what the other one sends; both end together. */
export function joinStreams(a: Duplex, b: Duplex): void {
  a.pipe(b).pipe(a)
  for (const [one, other] of [
    [a, b],
    [b, a],
  ]) {
    one.on('error', () => {
      /* it closes */
    })
    one.once('close', () => {
      // What was sent before a regular end may still be on its way.
      if (one.readableEnded && !other.writableFinished) other.once('finish', () => other.destroy())
      else other.destroy()
    })
  }
}

/** What another device has opened goes to a socket of this one. */
export function connectTo(path: string, stream: Duplex): void {
  joinStreams(connect({ path, allowHalfOpen: true }), stream)
}

/** Sockets at which this process listens, each for one other device. */
export class Forwarders {
  readonly #servers = new Map<string, { server: Server; open: Set<Socket> }>()

  /** Connections to the socket at `path` lead to what `open` gives; undefined: it is not connected. */
  listen(path: string, open: () => Duplex | undefined): void {
    if (this.#servers.has(path)) return
    rmSync(path, { force: true })
    const sockets = new Set<Socket>()
    const server = createServer({ allowHalfOpen: true }, (socket) => {
      sockets.add(socket)
      socket.once('close', () => sockets.delete(socket))
      const stream = open()
      if (stream) joinStreams(socket, stream)
      else
        socket
          .on('error', () => {
            /* it closes */
          })
          .destroy()
    })
    // Who wants to connect finds nobody, and says so.
    server.on('error', () => this.end(path))
    server.listen(path)
    this.#servers.set(path, { server, open: sockets })
  }

  end(path: string): void {
    const at = this.#servers.get(path)
    this.#servers.delete(path)
    at?.server.close()
    for (const socket of at?.open ?? []) socket.destroy()
  }

  /** Removes the sockets. */
  async close(): Promise<void> {
    const servers = [...this.#servers.values()]
    this.#servers.clear()
    await Promise.all(
      servers.map(
        ({ server, open }) =>
          new Promise((resolve) => {
            server.close(resolve)
            for (const socket of open) socket.destroy()
          }),
      ),
    )
  }
}

/** Connects the sockets in the quorum folder to streams that lead to other devices. */
import { connect, createServer, type Server, type Socket } from 'node:net'
import type { Duplex } from 'node:stream'
import { protectSocket, rmSync } from '../../../util/store-fs.js'

/** Pipes two streams into each other. When one closes, so does the other. */
export function joinStreams(a: Duplex, b: Duplex): void {
  a.pipe(b).pipe(a)
  for (const [one, other] of [
    [a, b],
    [b, a],
  ]) {
    one.on('error', () => {
      /* 'close' follows */
    })
    one.once('close', () => {
      // After a regular end, data may still be in flight.
      if (one.readableEnded && !other.writableFinished) other.once('finish', () => other.destroy())
      else other.destroy()
    })
  }
}

/** Connects a stream that another device has opened to a local socket. */
export function connectTo(path: string, stream: Duplex): void {
  joinStreams(connect({ path, allowHalfOpen: true }), stream)
}

/** Sockets at which this process listens, each for one other device. */
export class Forwarders {
  readonly #servers = new Map<string, { server: Server; open: Set<Socket> }>()

  /** Forwards each connection at `path` to a stream from `open`, which returns undefined if the device is offline. */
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
            /* it is being closed anyway */
          })
          .destroy()
    })
    // Clients then fail to connect, and report that themselves.
    server.on('error', () => this.end(path))
    server.listen(path, () => {
      try {
        // The member runs as the owner of the store.
        protectSocket(path, { isForOwner: true })
      } catch {
        this.end(path)
      }
    })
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

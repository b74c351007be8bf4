/** Notifies a handler that its client has disconnected, so that it can stop working and release its resources. */
import type { ServerResponse } from 'node:http'
import type { Socket } from 'node:net'

/** Calls `closed` when the response is complete or its connection has ended; at once if that has happened already. */
export function onClosed(response: ServerResponse, closed: () => void): void {
  // Node clears this when a handler stops reading the body.
  const connection = response.req.socket as Socket | null
  if (response.destroyed || connection?.destroyed) return closed()
  if (response.socket || !connection) return void response.once('close', closed)
  // A queued pipelined response gets no event of its own when the connection ends.
  const once = (): void => {
    connection.off('close', once)
    response.off('close', once)
    closed()
  }
  connection.setMaxListeners(0).on('close', once)
  response.on('close', once)
}

/** Aborted when `onClosed` would call back. */
export function signalOf(response: ServerResponse): AbortSignal {
  const controller = new AbortController()
  onClosed(response, () => controller.abort())
  return controller.signal
}

/** Runs work that may send nothing for longer than the idle timeout. Its signal aborts if the client disconnects. */
export async function whileConnected<T>(
  response: ServerResponse,
  work: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  const connection = response.req.socket as Socket | null
  const idleMs = connection?.timeout ?? 0
  connection?.setTimeout(0)
  try {
    return await work(signalOf(response))
  } finally {
    connection?.setTimeout(idleMs)
  }
}

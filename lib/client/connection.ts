/** Reaching the daemon at its socket. */
import { createConnection, type Socket } from 'node:net'
import { dirname } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { DfsError, fail } from '../errors.js'
import { OtherProtocol } from './other-version.js'
import { FrameReader, PROTOCOL_VERSION } from './protocol.js'
import { socketAddress } from '../util/socket-address.js'
import { watchBusyNote } from '../faults/busy-note.js'
import { isRootsSocket, refuseRootsDaemon } from './roots-daemon.js'

/** A daemon that is busy with a large commit answers late; one that is stopped (SIGSTOP) never. */
const GREETING_TIMEOUT_MS = 10_000

function stranger(): DfsError { return fail('DAEMON_UNREACHABLE', 'the program on the control socket is not a dfs daemon') }

export interface Connection {
  /** Paused: nothing is lost until it is read. */
  socket: Socket
  /** The daemon's. */
  pid: number
  /** CALLS_VERSION of the daemon. */
  calls: number
  /** The address of another machine's node. */
  node?: string
}

/** Of a daemon that ends, or was killed: so long its socket may still take connections. */
const LEAVING_MS = 5000
const LEAVING_POLL_MS = 50

class Left extends DfsError {
  constructor() { super('DAEMON_UNREACHABLE', 'the daemon closed the connection and may be shutting down; try again') }
}

/** Undefined if nobody listens at `path`. DAEMON_UNREACHABLE if who does is no daemon of this version, or silent. */
export async function connect(path: string): Promise<Connection | undefined> {
  const untilMs = performance.now() + LEAVING_MS
  for (;;) {
    try {
      return await connectOnce(path)
    } catch (error) {
      if (!(error instanceof Left) || performance.now() > untilMs) throw error
    }
    await sleep(LEAVING_POLL_MS)
  }
}

async function connectOnce(path: string): Promise<Connection | undefined> {
  let socket: Socket
  let release = () => {}
  try {
    const address = socketAddress(path)
    release = address.release
    socket = await open(address.path)
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException
    // Nobody listens on what a killed daemon left behind: ECONNREFUSED.
    if (code === 'ENOENT' || code === 'ECONNREFUSED' || code === 'ENOTDIR') return undefined
    if (error instanceof DfsError) throw error
    if (code === 'EACCES' && isRootsSocket(path)) return refuseRootsDaemon(dirname(path), error)
    const why = code === 'EACCES' || code === 'EPERM' ? 'it belongs to another user' : (code ?? String(error))
    throw fail('DAEMON_UNREACHABLE', `cannot reach the daemon at ${path}: ${why}`, error)
  } finally {
    release()
  }
  return { socket, ...await greeting(socket, undefined, dirname(path)) }
}

function open(path: string): Promise<Socket> {
  return new Promise((resolve, reject) => {
    const socket = createConnection(path)
    socket.once('error', reject)
    socket.once('connect', () => {
      socket.off('error', reject)
      resolve(socket)
    })
  })
}

/** What the daemon says of itself. Bytes after the greeting stay in the socket. `node`: the address of another machine's. */
export function greeting(socket: Socket, node?: string, store?: string): Promise<Pick<Connection, 'pid' | 'calls'>> {
  return new Promise((resolve, reject) => {
    const reader = new FrameReader()
    const stop = () => {
      clearTimeout(timer)
      stopWatching?.()
      socket.off('data', receive).off('close', gone).off('error', gone)
      socket.pause()
    }
    const refuse = (error: DfsError) => {
      stop()
      socket.destroy()
      reject(error)
    }
    const gone = () => refuse(new Left())
    const receive = (bytes: Buffer) => {
      try {
        // The daemon says nothing more until it is asked.
        for (const { header } of reader.push(bytes)) {
          const { hello, pid, calls } = header
          if (!Number.isSafeInteger(hello) || !Number.isSafeInteger(pid) || (pid as number) <= 1) break
          if (hello !== PROTOCOL_VERSION) return refuse(node === undefined ? new OtherProtocol(pid as number)
            : fail('DAEMON_UNREACHABLE', `the device at ${node} runs an incompatible version of dfs; upgrade the older of the two`))
          stop()
          return resolve({ pid: pid as number, calls: Number.isSafeInteger(calls) ? calls as number : 0 })
        }
        if (reader.isBetweenFrames) refuse(stranger())
      } catch {
        refuse(stranger())
      }
    }
    const timer = setTimeout(() => refuse(fail('DAEMON_UNREACHABLE', `the daemon did not respond within ${GREETING_TIMEOUT_MS / 1000} s`)), GREETING_TIMEOUT_MS)
    const stopWatching = store === undefined ? undefined : watchBusyNote(store, () => timer.refresh())
    socket.on('data', receive).on('close', gone).on('error', gone)
  })
}

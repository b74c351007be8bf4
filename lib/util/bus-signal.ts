/**
 * A minimal D-Bus client that listens for one signal on the system bus.
 * Source: D-Bus Specification, "Authentication Protocol" and "Message Protocol".
 */
import { createConnection } from 'node:net'

export interface BusSignal {
  path: string
  interface: string
  member: string
}

const DEFAULT_PATH = '/run/dbus/system_bus_socket'
const METHOD_CALL = 1,
  SIGNAL = 4
const NO_REPLY_EXPECTED = 1
/** Codes of header fields. */
const PATH = 1,
  INTERFACE = 2,
  MEMBER = 3,
  DESTINATION = 6,
  SIGNATURE = 8
/** The expected signals are small, so a larger message closes the connection. */
const MAX_MESSAGE_BYTES = 64 * 1024

/**
 * Calls `onSignal` with the body of each matching signal until the returned function is called. Calls `onEnd` if there
 * is no bus or the connection is lost. Does not keep the process alive.
 */
export function watchBus(
  signal: BusSignal,
  onSignal: (body: Buffer, isLittleEndian: boolean) => void,
  onEnd: () => void,
  env: NodeJS.ProcessEnv = process.env,
): () => void {
  const socket = createConnection(/^unix:path=([^,;]+)/.exec(env['DBUS_SYSTEM_BUS_ADDRESS'] ?? '')?.[1] ?? DEFAULT_PATH)
  let isOpen = false
  let pending: Buffer = Buffer.alloc(0)
  socket.unref()
  socket.on('error', () => socket.destroy()).once('close', onEnd)
  socket.write(`\0AUTH EXTERNAL ${Buffer.from(String(process.geteuid!())).toString('hex')}\r\n`)
  socket.on('data', (bytes: Buffer) => {
    pending = Buffer.concat([pending, bytes])
    if (!isOpen) {
      const end = pending.indexOf('\r\n')
      if (end < 0) return
      if (!pending.toString('latin1', 0, 3).startsWith('OK ')) return void socket.destroy()
      pending = pending.subarray(end + 2)
      isOpen = true
      socket.write('BEGIN\r\n')
      socket.write(call(1, 'Hello'))
      socket.write(
        call(
          2,
          'AddMatch',
          `type='signal',path='${signal.path}',interface='${signal.interface}',member='${signal.member}'`,
        ),
      )
    }
    while (pending.length >= 16) {
      const isLittle = pending[0] === 0x6c
      const word = (at: number) => (isLittle ? pending.readUInt32LE(at) : pending.readUInt32BE(at))
      const body = padded(16 + word(12))
      const end = body + word(4)
      if (end > MAX_MESSAGE_BYTES) return void socket.destroy()
      if (pending.length < end) return
      // The bus also sends a signal with this connection's name, but no replies.
      if (pending[1] === SIGNAL && pending.subarray(16, body).includes(`\0${signal.member}\0`))
        onSignal(pending.subarray(body, end), isLittle)
      pending = pending.subarray(end)
    }
  })
  return () => {
    socket.off('close', onEnd)
    socket.destroy()
  }
}

/** Encodes a method call to the bus itself, with an optional string argument. */
function call(serial: number, member: string, argument?: string): Buffer {
  const fields = [
    text(PATH, 'o', '/org/freedesktop/DBus'),
    text(DESTINATION, 's', 'org.freedesktop.DBus'),
    text(INTERFACE, 's', 'org.freedesktop.DBus'),
    text(MEMBER, 's', member),
    ...(argument === undefined ? [] : [Buffer.from([SIGNATURE, 1, 0x67, 0, 1, 0x73, 0])]),
  ]
  // Each field is aligned to 8 bytes.
  const all = Buffer.concat(fields.map((field, i) => (i === fields.length - 1 ? field : pad(field))))
  const body = argument === undefined ? Buffer.alloc(0) : string(argument)
  const head = Buffer.alloc(16)
  head.set([0x6c, METHOD_CALL, NO_REPLY_EXPECTED, 1])
  head.writeUInt32LE(body.length, 4)
  head.writeUInt32LE(serial, 8)
  head.writeUInt32LE(all.length, 12)
  return Buffer.concat([head, pad(all), body])
}

/** Encodes a header field: its code, and a variant that holds a string. */
function text(code: number, type: 'o' | 's', value: string): Buffer {
  return Buffer.concat([Buffer.from([code, 1, type.charCodeAt(0), 0]), string(value)])
}

function string(value: string): Buffer {
  const length = Buffer.alloc(4)
  length.writeUInt32LE(Buffer.byteLength(value))
  return Buffer.concat([length, Buffer.from(`${value}\0`)])
}

function pad(bytes: Buffer): Buffer {
  return Buffer.concat([bytes], padded(bytes.length))
}

function padded(length: number): number {
  return Math.ceil(length / 8) * 8
}

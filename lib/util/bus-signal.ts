/**
 * A minimal D-Bus client that listens for one signal, or follows one property, on the system bus.
 * Source: D-Bus Specification, "Authentication Protocol" and "Message Protocol".
 */
import { existsSync } from 'node:fs'
import { createConnection } from 'node:net'

export interface BusSignal {
  path: string
  interface: string
  member: string
}

export interface BusProperty {
  service: string
  path: string
  interface: string
  name: string
}

/** A method call whose arguments are strings. */
interface Call extends BusSignal {
  service: string
  args: string[]
  flags: number
}

/** `fields`: the encoded header fields. */
interface Message {
  type: number
  fields: Buffer
  body: Buffer
  isLittle: boolean
}

const DEFAULT_PATH = '/run/dbus/system_bus_socket'
const METHOD_CALL = 1,
  METHOD_RETURN = 2,
  ERROR = 3,
  SIGNAL = 4
const NO_REPLY_EXPECTED = 1,
  NO_AUTO_START = 2
/** For calls to the bus itself. */
const BUS = {
  service: 'org.freedesktop.DBus',
  path: '/org/freedesktop/DBus',
  interface: 'org.freedesktop.DBus',
  flags: NO_REPLY_EXPECTED,
}
const PROPERTIES = 'org.freedesktop.DBus.Properties'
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
  const onMessage = ({ type, fields, body, isLittle }: Message): void => {
    // The bus also sends a signal with this connection's name.
    if (type === SIGNAL && fields.includes(`\0${signal.member}\0`)) onSignal(body, isLittle)
  }
  return connect([addMatch(signal)], onMessage, onEnd, env).close
}

/**
 * Like `watchBus`, for a property of type UINT32. Calls `onValue` with its value at first, and again when it may have
 * changed. The value is undefined while the service is not running, or does not have the property.
 */
export function watchBusNumber(
  { service, path, interface: owner, name }: BusProperty,
  onValue: (value: number | undefined) => void,
  onEnd: () => void,
  env: NodeJS.ProcessEnv = process.env,
): () => void {
  const get: Call = { service, path, interface: PROPERTIES, member: 'Get', args: [owner, name], flags: NO_AUTO_START }
  const calls = [
    addMatch({ sender: service, path, interface: PROPERTIES, member: 'PropertiesChanged' }),
    addMatch({ sender: BUS.service, member: 'NameOwnerChanged', arg0: service }),
    get,
  ]
  // A signal only prompts a new query, so its dictionary of changes need not be decoded.
  const onMessage = ({ type, fields, body, isLittle }: Message): void => {
    if (type === SIGNAL) {
      if (fields.includes('\0NameOwnerChanged\0') || body.includes(`${name}\0`)) bus.send(get)
    } else if (type === ERROR) onValue(undefined)
    else if (type === METHOD_RETURN && body.length === 8 && body.toString('latin1', 0, 3) === '\x01u\0')
      onValue(isLittle ? body.readUInt32LE(4) : body.readUInt32BE(4))
  }
  const bus = connect(calls, onMessage, onEnd, env)
  return bus.close
}

export function hasBus(): boolean {
  return existsSync(busPath(process.env))
}

function busPath(env: NodeJS.ProcessEnv): string {
  return /^unix:path=([^,;]+)/.exec(env['DBUS_SYSTEM_BUS_ADDRESS'] ?? '')?.[1] ?? DEFAULT_PATH
}

/** Makes `calls` once the bus has accepted the connection. `send` may be used from the first message on. */
function connect(
  calls: readonly Call[],
  onMessage: (message: Message) => void,
  onEnd: () => void,
  env: NodeJS.ProcessEnv,
): { send: (call: Call) => void; close: () => void } {
  const socket = createConnection(busPath(env))
  let isOpen = false
  let serial = 0
  let pending: Buffer = Buffer.alloc(0)
  const send = (call: Call): void => void socket.write(encodeCall(++serial, call))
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
      for (const call of [{ ...BUS, member: 'Hello', args: [] }, ...calls]) send(call)
    }
    while (pending.length >= 16 && !socket.destroyed) {
      const isLittle = pending[0] === 0x6c
      const word = (at: number) => (isLittle ? pending.readUInt32LE(at) : pending.readUInt32BE(at))
      const body = padded(16 + word(12))
      const end = body + word(4)
      if (end > MAX_MESSAGE_BYTES) return void socket.destroy()
      if (pending.length < end) return
      onMessage({ type: pending[1], fields: pending.subarray(16, body), body: pending.subarray(body, end), isLittle })
      pending = pending.subarray(end)
    }
  })
  const close = (): void => {
    socket.off('close', onEnd)
    socket.destroy()
  }
  return { send, close }
}

function addMatch(rule: object): Call {
  const terms = Object.entries({ type: 'signal', ...rule }).map(([key, value]) => `${key}='${value}'`)
  return { ...BUS, member: 'AddMatch', args: [terms.join()] }
}

function encodeCall(serial: number, call: Call): Buffer {
  const signature = Buffer.from(
    `${String.fromCharCode(SIGNATURE, 1, 0x67, 0, call.args.length)}${'s'.repeat(call.args.length)}\0`,
  )
  const fields = joined(8, [
    text(PATH, 'o', call.path),
    text(DESTINATION, 's', call.service),
    text(INTERFACE, 's', call.interface),
    text(MEMBER, 's', call.member),
    ...(call.args.length > 0 ? [signature] : []),
  ])
  const body = joined(4, call.args.map(string))
  const head = Buffer.alloc(16)
  head.set([0x6c, METHOD_CALL, call.flags, 1])
  head.writeUInt32LE(body.length, 4)
  head.writeUInt32LE(serial, 8)
  head.writeUInt32LE(fields.length, 12)
  return joined(8, [head, fields, body])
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

/** Concatenates values, each of which starts at a multiple of `alignment`. */
function joined(alignment: number, values: Buffer[]): Buffer {
  return Buffer.concat(
    values.map((value, i) =>
      i === values.length - 1 ? value : Buffer.concat([value], padded(value.length, alignment)),
    ),
  )
}

function padded(length: number, alignment = 8): number {
  return Math.ceil(length / alignment) * alignment
}

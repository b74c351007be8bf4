/** A private dbus-daemon, and a service on it that has NetworkManager's name and its property `Metered`. */
import type { Assert } from 'brittle'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { createConnection, type Socket } from 'node:net'
import { join } from 'node:path'
import { scratchDir } from './scratch.js'

const NAME = 'org.freedesktop.NetworkManager'
const PATH = '/org/freedesktop/NetworkManager'
const BUS = 'org.freedesktop.DBus'
const [CALL, RETURN, SIGNAL] = [1, 2, 4]

export const METERED = { unknown: 0, yes: 1, no: 2, guessYes: 3, guessNo: 4 }

/** Starts a bus that lasts until the test ends, and returns the path of its socket. */
export async function startBus(t: Assert): Promise<string> {
  const dir = scratchDir(t)
  const [path, config] = [join(dir, 'bus'), join(dir, 'bus.conf')]
  const policy = '<allow own="*"/><allow send_destination="*"/><allow receive_sender="*"/>'
  writeFileSync(
    config,
    `<busconfig><listen>unix:path=${path}</listen><auth>EXTERNAL</auth><policy context="default">${policy}</policy></busconfig>`,
  )
  const daemon = spawn('dbus-daemon', [`--config-file=${config}`, '--nofork', '--print-address'], {
    stdio: ['ignore', 'pipe', 'ignore'],
  })
  const ended = once(daemon, 'exit')
  t.teardown(async () => void (daemon.kill() && (await ended)), { force: true, order: 1 })
  await once(daemon.stdout, 'data')
  return path
}

/** Marshals values in little-endian order. */
class Marshal {
  bytes = Buffer.alloc(0)

  align(to: number): this {
    return this.raw(Buffer.alloc((to - (this.bytes.length % to)) % to))
  }

  raw(bytes: Buffer): this {
    this.bytes = Buffer.concat([this.bytes, bytes])
    return this
  }

  u(value: number): this {
    return this.align(4).raw(Buffer.from(Uint32Array.of(value).buffer))
  }

  s(text: string): this {
    return this.u(text.length).raw(Buffer.from(`${text}\0`))
  }

  g(signature: string): this {
    return this.raw(Buffer.from(`${String.fromCharCode(signature.length)}${signature}\0`))
  }

  /** An array of structures. */
  array(fill: () => void): this {
    const lengthAt = this.u(0).bytes.length - 4
    const start = this.align(8).bytes.length
    fill()
    this.bytes.writeUInt32LE(this.bytes.length - start, lengthAt)
    return this
  }
}

/** The header fields in the order of their codes, with their types. */
const FIELDS = {
  path: 'o',
  interface: 's',
  member: 's',
  error: 's',
  replyTo: 'u',
  destination: 's',
  sender: 's',
  signature: 'g',
}

export class NetworkManager {
  readonly #socket: Socket
  #metered: number
  #serial = 0

  private constructor(socket: Socket, metered: number) {
    this.#socket = socket
    this.#metered = metered
  }

  /** Resolves when the service has its name. */
  static async start(t: Assert, bus: string, metered: number): Promise<NetworkManager> {
    const socket = createConnection(bus).on('error', () => {})
    t.teardown(() => void socket.destroy(), { force: true })
    socket.write(`\0AUTH EXTERNAL ${Buffer.from(String(process.geteuid!())).toString('hex')}\r\n`)
    await once(socket, 'data')
    socket.write('BEGIN\r\n')
    const service = new NetworkManager(socket, metered)
    const toBus = { path: '/org/freedesktop/DBus', interface: BUS, destination: BUS }
    service.#send(CALL, { ...toBus, member: 'Hello' })
    service.#send(CALL, { ...toBus, member: 'RequestName', signature: 'su' }, new Marshal().s(NAME).u(0))
    await new Promise<void>((resolve) => service.#listen(resolve))
    return service
  }

  set metered(value: number) {
    this.#metered = value
    const body = new Marshal().s(NAME)
    body.array(() => body.s('State').g('u').u(70).align(8).s('Metered').g('u').u(value)).u(0)
    const fields = { path: PATH, interface: `${BUS}.Properties`, member: 'PropertiesChanged', signature: 'sa{sv}as' }
    this.#send(SIGNAL, fields, body)
  }

  stop(): void {
    this.#socket.destroy()
  }

  #listen(onNamed: () => void): void {
    const query = new Marshal().s(NAME).s('Metered').bytes
    let pending = Buffer.alloc(0)
    this.#socket.on('data', (bytes: Buffer) => {
      pending = Buffer.concat([pending, bytes])
      while (pending.length >= 16) {
        const bodyAt = 16 + Math.ceil(pending.readUInt32LE(12) / 8) * 8
        const end = bodyAt + pending.readUInt32LE(4)
        if (pending.length < end) return
        const [header, body] = [pending.toString('latin1', 0, bodyAt), pending.subarray(bodyAt, end)]
        if (header.includes('NameAcquired') && body.includes(NAME)) onNamed()
        if (pending[1] === CALL && header.includes(`${PATH}\0`) && header.includes('\0Get\0') && body.equals(query)) {
          const fields = { replyTo: pending.readUInt32LE(8), destination: /:1\.\d+/.exec(header)![0], signature: 'v' }
          this.#send(RETURN, fields, new Marshal().g('u').u(this.#metered))
        }
        pending = pending.subarray(end)
      }
    })
  }

  #send(type: number, fields: Partial<Record<keyof typeof FIELDS, string | number>>, body = new Marshal()): void {
    const message = new Marshal().raw(Buffer.of(0x6c, type, 0, 1)).u(body.bytes.length)
    message.u(++this.#serial).array(() => {
      for (const [i, [name, kind]] of Object.entries(FIELDS).entries()) {
        const value = fields[name as keyof typeof FIELDS]
        if (value === undefined) continue
        message.align(8).raw(Buffer.of(i + 1))
        message.g(kind)
        if (typeof value === 'number') message.u(value)
        else message[kind === 'g' ? 'g' : 's'](value)
      }
    })
    this.#socket.write(message.align(8).raw(body.bytes).bytes)
  }
}

/**
 * Links between devices that can be cut in pairs. Each device has a network namespace with only a loopback interface,
 * in which the ports of the other devices lead through this process. So devices cannot get around a cut by telling each
 * other their addresses. Needs root.
 */
import { spawn, type ChildProcess } from 'node:child_process'
import type { Socket } from 'node:net'
import { join } from 'node:path'
import type { AgentMessage } from './link-agent.js'

const FIRST_PORT = 24001

/** `reset`: connections break, and both ends notice at once. `silent`: bytes stop moving until the link is healed. */
export type Cut = 'reset' | 'silent'

interface Connection {
  pair: string
  sockets: Socket[]
}

export class Links {
  readonly #names: readonly string[]
  readonly #agents = new Map<string, ChildProcess>()
  readonly #cuts = new Map<string, Cut>()
  readonly #connections = new Set<Connection>()
  readonly #dialing = new Map<number, Connection>()
  #dials = 0

  constructor(names: readonly string[]) {
    this.#names = names
  }

  async start(): Promise<void> {
    await Promise.all(this.#names.map((name) => this.#startAgent(name)))
  }

  /** The port of a device, and the command prefix that runs a program in its namespace. */
  placeOf(name: string): { port: number; prefix: string[] } {
    return { port: this.#portOf(name), prefix: ['nsenter', `--net=/proc/${this.#agents.get(name)!.pid}/ns/net`] }
  }

  /** Cuts a device off from some others, by default from all. */
  cut(name: string, how: Cut, others = this.#names): void {
    for (const other of others) this.#cuts.set(pairOf(name, other), how)
    for (const connection of this.#connections) {
      const cut = this.#cuts.get(connection.pair)
      if (cut === 'reset') this.#end(connection)
      else if (cut === 'silent') connection.sockets.forEach((socket) => socket.unpipe().pause())
    }
  }

  heal(): void {
    for (const connection of this.#connections) if (this.#cuts.has(connection.pair)) flow(connection)
    this.#cuts.clear()
  }

  close(): void {
    for (const connection of this.#connections) this.#end(connection)
    for (const agent of this.#agents.values()) agent.kill('SIGKILL')
  }

  #portOf(name: string): number {
    return FIRST_PORT + this.#names.indexOf(name)
  }

  #startAgent(name: string): Promise<void> {
    const ports = [name, ...this.#names.filter((other) => other !== name)].map((one) => String(this.#portOf(one)))
    const command = [process.execPath, join(import.meta.dirname, 'link-agent.js'), ...ports]
    const agent = spawn('unshare', ['--net', 'sh', '-c', 'ip link set lo up && exec "$@"', 'sh', ...command], {
      stdio: ['ignore', 'ignore', 'inherit', 'ipc'],
    })
    this.#agents.set(name, agent)
    return new Promise((resolve, reject) => {
      agent.on('error', reject).on('exit', () => reject(new Error(`cannot create a network namespace for ${name}`)))
      agent.on('message', (message: AgentMessage, handle) => {
        const socket = handle as Socket | undefined
        if (message.type === 'ready') resolve()
        else if (message.type === 'accepted') this.#accepted(name, this.#names[message.port - FIRST_PORT], socket)
        else this.#dialed(message.id, socket)
      })
    })
  }

  #accepted(from: string, to: string, socket: Socket | undefined): void {
    const connection = { pair: pairOf(from, to), sockets: [] }
    this.#connections.add(connection)
    if (!this.#attach(connection, socket)) return
    this.#dialing.set(++this.#dials, connection)
    this.#agents.get(to)!.send({ id: this.#dials })
  }

  #dialed(id: number, socket: Socket | undefined): void {
    const connection = this.#dialing.get(id)!
    this.#dialing.delete(id)
    if (this.#attach(connection, socket)) flow(connection)
  }

  /** If the connection cannot be established, ends it and returns false. */
  #attach(connection: Connection, socket: Socket | undefined): boolean {
    const end = (): void => this.#end(connection)
    if (socket) connection.sockets.push(socket.setNoDelay().on('error', end).on('close', end))
    const isOpen = socket !== undefined && this.#connections.has(connection) && !this.#cuts.has(connection.pair)
    if (!isOpen) end()
    return isOpen
  }

  #end(connection: Connection): void {
    this.#connections.delete(connection)
    for (const socket of connection.sockets) socket.destroy()
  }
}

function pairOf(a: string, b: string): string {
  return [a, b].sort().join(' ')
}

function flow({ sockets: [near, far] }: Connection): void {
  if (far) near.pipe(far).pipe(near)
}

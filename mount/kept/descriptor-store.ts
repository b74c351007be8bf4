/**
 * Keeps descriptors open while no daemon runs. They wait in a message in a pair of sockets, whose ends the supervisor
 * or systemd holds and passes to each daemon. Sources: unix(7), sd_listen_fds(3) and sd_notify(3).
 */
import { closeSync } from 'node:fs'
import { supervisorsSockets } from '../../lib/client/supervisor.js'
import { native } from '../native/index.js'

const FIRST_PASSED_FD = 3
/** The names of the two ends in systemd's store. */
const NAMES = ['dfs-send', 'dfs-receive'] as const

type Sockets = readonly [send: number, receive: number]

export class DescriptorStore {
  readonly holder: 'supervisor' | 'systemd'
  readonly #sockets: Sockets

  constructor(holder: 'supervisor' | 'systemd', sockets: Sockets) {
    this.holder = holder
    this.#sockets = sockets
  }

  /** Undefined if nothing would hold the sockets. Call it only once. */
  static open(): DescriptorStore | undefined {
    const supervisors = supervisorsSockets()
    if (supervisors) return new DescriptorStore('supervisor', supervisors)
    const systemds = passedBySystemd() ?? givenToSystemd()
    return systemds && new DescriptorStore('systemd', systemds)
  }

  /** Returns the last message. The caller owns the descriptors, which are copies. */
  read(): { text: string; fds: number[] } | undefined {
    const message = native().peekFds(this.#sockets[1])
    return typeof message === 'number' ? undefined : { text: message.data.toString(), fds: message.fds }
  }

  /** Replaces the message in one step. Returns false, and changes nothing, if it exceeds a limit of the system. */
  write(text: string, fds: readonly number[]): boolean {
    if (native().sendFds(this.#sockets[0], Buffer.from(text), fds) < 0) return false
    native().dropOlder(this.#sockets[1])
    return true
  }
}

function passedBySystemd(): Sockets | undefined {
  const { LISTEN_PID, LISTEN_FDNAMES = '' } = process.env
  const [send, receive] = NAMES.map((name) => LISTEN_FDNAMES.split(':').indexOf(name))
  if (Number(LISTEN_PID) !== process.pid || send < 0 || receive < 0) return undefined
  return [FIRST_PASSED_FD + send, FIRST_PASSED_FD + receive]
}

/** FDSTORE is the size of the unit's store. systemd sets it from version 254 on, and dfs's own units do so too. */
function givenToSystemd(): Sockets | undefined {
  const { NOTIFY_SOCKET, FDSTORE } = process.env
  if (!NOTIFY_SOCKET || !(Number(FDSTORE) >= NAMES.length)) return undefined
  const sockets = native().packetPair()
  if (typeof sockets === 'number') return undefined
  const manager = native().datagramSocket(Buffer.from(NOTIFY_SOCKET.replace(/^@/, '\0')))
  const say = (text: string, fds: number[]): boolean => native().sendFds(manager, Buffer.from(text), fds) === 0
  // An earlier daemon may have died after it had stored one end.
  const isStored = NAMES.every(
    (name, i) => say(`FDSTOREREMOVE=1\nFDNAME=${name}`, []) && say(`FDSTORE=1\nFDNAME=${name}`, [sockets[i]]),
  )
  for (const fd of isStored ? [manager] : [manager, ...sockets]) if (fd >= 0) closeSync(fd)
  return isStored ? sockets : undefined
}

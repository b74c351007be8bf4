/** Finds the files that a device has posted, and that did not arrive before it was set aside (late-logs.ts). */
import type { Target } from '../backup/target.js'
import { asideEndOf, isRecovered } from '../replica/members/late-logs.js'
import { PROTOCOL } from '../protocol.js'
import type { Contents } from './contents.js'
import type { MailboxHost } from './host.js'
import { LostFiles } from './lost-files.js'

export interface LatePost {
  /** The device's key in hex. */
  key: string
  /** As for `isRecovered`. */
  position: number
}

export class LatePosts {
  readonly #host: MailboxHost
  readonly #contents: Contents
  /** By letter. Most late entries are mere acknowledgments. */
  readonly #hasFiles = new WeakMap<object, boolean>()

  constructor(host: MailboxHost, contents: Contents) {
    this.#host = host
    this.#contents = contents
  }

  /** Call it after a survey. */
  async find(target: Target): Promise<LatePost[]> {
    const { replica } = this.#host
    const found: LatePost[] = []
    for (const { device } of replica.members.writers()) {
      const key = device.toString('hex')
      const letter = this.#contents.letters.get(key)
      const late = letter?.heads.filter((head) => head.device.equals(device) && head.seq > asideEndOf(replica, head))
      if (!letter || !late?.length || letter.hello.protocol > PROTOCOL) continue
      const hasFiles =
        this.#hasFiles.get(letter) || (await new LostFiles(this.#host, this.#contents, target, device).hasFiles())
      // A bundle that is not listed yet may still come.
      if (letter.bundles.every(({ name }) => this.#contents.isIntact(name))) this.#hasFiles.set(letter, hasFiles)
      if (hasFiles) found.push({ key, position: late.reduce((sum, { seq }) => sum + seq, 0) })
    }
    return found
  }
}

/** Whether the device is still set aside, and nobody has copied the files. */
export function isUnrecovered({ replica }: MailboxHost, { key, position }: LatePost): boolean {
  const device = Buffer.from(key, 'hex')
  return (
    Boolean(replica.members.get(device)) && replica.fencing.isAway(device) && !isRecovered(replica, device, position)
  )
}

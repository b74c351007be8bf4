/** The storage behind a simulated mailbox. While it is faulty, it fails, hides, damages, loses, replays and invents objects. */
import type { Timers } from '../../../lib/clock.js'
import { BackendError, type Backend } from '../../../lib/store/backends/backend.js'
import { untilAborted } from '../../../lib/util/until-aborted.js'
import { delay } from '../../../lib/util/wait.js'
import { seeded } from '../network.js'

export class SimProvider {
  readonly objects = new Map<string, Buffer>()
  /** The chance of each kind of fault in a request. */
  faultiness = 0
  requests = 0
  /** Called when a device removes an object. */
  onRemoved: (name: string, bytes: Buffer) => void = () => {}
  readonly #everStored: [string, Buffer][] = []
  readonly #random: () => number

  constructor(seed: number) {
    this.#random = seeded(seed ^ 0x3a11)
  }

  /** The requests of a session end with its timers. */
  backend(timers: Timers): Backend {
    const request = async <T>(signal: AbortSignal, work: () => T): Promise<T> => {
      this.requests++
      await untilAborted(signal, delay(timers, this.#below(200)))
      this.#meddle()
      const result = work()
      await untilAborted(signal, delay(timers, this.#below(50)))
      if (this.#strikes()) throw new BackendError('refused', 'the answer was lost')
      return result
    }
    const list = (prefix: string) =>
      [...this.objects]
        .filter(([name]) => name.startsWith(prefix) && !this.#strikes())
        .map(([name, { length }]) => ({ name, bytes: length }))
    return {
      put: () => Promise.reject(new Error('the simulator has no files')),
      putBytes: (name, bytes, signal) =>
        request(signal, () => {
          this.objects.set(name, Buffer.from(bytes))
          this.#everStored.push([name, Buffer.from(bytes)])
        }),
      read: (name, offset, length, signal) =>
        request(signal, () => {
          const bytes = this.objects.get(name)?.subarray(offset, offset + length)
          if (bytes?.length !== length || this.#strikes()) throw new BackendError('missing', name)
          return Buffer.from(bytes)
        }),
      async *list(prefix, signal) {
        yield* await request(signal, () => list(prefix))
      },
      remove: (name, signal) =>
        request(signal, () => {
          const bytes = this.objects.get(name)
          if (bytes) this.onRemoved(name, bytes)
          this.objects.delete(name)
        }),
    }
  }

  #meddle(): void {
    if (this.objects.size === 0) return
    const [name, bytes] = [...this.objects][this.#below(this.objects.size)]
    const [oldName, old] = this.#everStored[this.#below(this.#everStored.length)]
    if (this.#strikes()) bytes[this.#below(bytes.length)] ^= 1
    if (this.#strikes()) this.objects.delete(name)
    if (this.#strikes()) this.objects.set(oldName, Buffer.from(old))
    if (this.#strikes()) this.objects.set(name.replace(/.$/, String(this.#below(10))), Buffer.from(old))
  }

  #strikes(): boolean {
    return this.#random() < this.faultiness
  }

  #below(count: number): number {
    return Math.floor(this.#random() * count)
  }
}

/**
 * The memory in which a mount keeps what its next daemon must know. It is a memfd, so it is never on a disk, and
 * updating it costs no system call. The process can be killed between any two stores.
 *
 * The file is sparse. It begins with a header, and has two places for each region, of which the header names one.
 */
import { closeSync } from 'node:fs'
import { fail } from '../../lib/errors.js'
import { errnoText } from '../errno.js'
import { native } from '../native/index.js'

const REGIONS = [
  'request',
  'names',
  'shared inodes',
  'shared handles',
  'shared views',
  'local inodes',
  'local handles',
  'local views',
] as const
export type RegionName = (typeof REGIONS)[number]

const PLACE_BYTES = 2 ** 32
/** FALLOC_FL_PUNCH_HOLE with FALLOC_FL_KEEP_SIZE */
const PUNCH_HOLE = 3

export interface Region {
  /** Undefined until the first `replace`, in this process or an earlier one. */
  readonly memory: ArrayBuffer | undefined
  /** Calls `fill` with zeroed memory, which then becomes the region in one step. The old memory is freed after that. */
  replace(bytes: number, fill?: (memory: ArrayBuffer) => void): ArrayBuffer
}

export class SharedMemory {
  readonly fd: number
  /** The number of sessions that have used this memory before. */
  readonly generation: number
  /** The next generation, and for each region twice its size plus the number of its place. */
  readonly #header: Float64Array
  /** By offset. A mapping is reused, because only the garbage collector ends it. */
  readonly #mappings = new Map<number, ArrayBuffer>()
  #isClosed = false

  /** Takes ownership of `fd`. Throws MOUNT_FAILED. */
  constructor(fd = native().memoryFile((1 + 2 * REGIONS.length) * PLACE_BYTES)) {
    if (fd < 0) throw fail('MOUNT_FAILED', `cannot create shared memory: ${errnoText(-fd)}`)
    this.fd = fd
    this.#header = new Float64Array(this.#map(0, (1 + REGIONS.length) * Float64Array.BYTES_PER_ELEMENT))
    this.generation = this.#header[0]++
  }

  region(name: RegionName): Region {
    const index = REGIONS.indexOf(name)
    const word = this.#header[1 + index]
    const offsetOf = (place: number): number => (1 + 2 * index + place) * PLACE_BYTES
    const region = {
      memory: word === 0 ? undefined : this.#map(offsetOf(word % 2), Math.floor(word / 2)),
      replace: (bytes: number, fill?: (memory: ArrayBuffer) => void): ArrayBuffer => {
        const place = 1 - (this.#header[1 + index] % 2)
        // A process may have died while it filled this place.
        this.#free(offsetOf(place))
        const memory = this.#isClosed ? new ArrayBuffer(bytes) : this.#map(offsetOf(place), bytes)
        fill?.(memory)
        if (!this.#isClosed) this.#header[1 + index] = 2 * bytes + place
        this.#free(offsetOf(1 - place))
        return (region.memory = memory)
      },
    }
    return region
  }

  /** From now on, `replace` returns private memory. May be called twice. */
  close(): void {
    if (!this.#isClosed) closeSync(this.fd)
    this.#isClosed = true
  }

  #free(offset: number): void {
    if (!this.#isClosed) native().fallocate(this.fd, PUNCH_HOLE, offset, PLACE_BYTES)
  }

  #map(offset: number, bytes: number): ArrayBuffer {
    const known = this.#mappings.get(offset)
    const memory = known?.byteLength === bytes ? known : native().mapShared(this.fd, offset, bytes)
    if (typeof memory === 'number') throw fail('MOUNT_FAILED', `cannot map shared memory: ${errnoText(-memory)}`)
    this.#mappings.set(offset, memory)
    return memory
  }
}

/** Checks, before a restore changes anything, that some device still has the contents of its files. */
import { fail } from '../errors.js'
import { knob } from '../knobs.js'
import type { ContentThen } from '../tree/past.js'
import { text } from '../vfs/path-api.js'
import type { FormerAvailability } from './former-availability.js'

const BATCH_CHUNKS = knob('content-check.BATCH_CHUNKS', 1000)

export class ContentCheck {
  readonly #availability: Pick<FormerAvailability, 'unavailable'>
  /** The path of a file for each chunk that has not been checked yet. */
  readonly #paths = new Map<number, Buffer>()

  constructor(availability: Pick<FormerAvailability, 'unavailable'>) {
    this.#availability = availability
  }

  /** Throws EIO for this file or an earlier one, or leaves that to a later call. */
  async add(path: Buffer, { extents }: ContentThen): Promise<void> {
    for (const { chunk } of extents) {
      if (this.#paths.set(chunk, path).size >= BATCH_CHUNKS.value) await this.finish()
    }
  }

  /** Throws EIO if a file that was added is unavailable. */
  async finish(): Promise<void> {
    const [missing] = await this.#availability.unavailable([...this.#paths.keys()])
    const path = this.#paths.get(missing)
    this.#paths.clear()
    if (!path) return
    throw fail(
      'EIO',
      `${text(path)}: this device does not have the contents of that version, and no connected device has them; connect the device that had the file, or use --force to restore it anyway`,
    )
  }
}

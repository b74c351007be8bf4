/** Groups the files of a copy into batches that fit one call of `FileBatches`. */
import type { Path } from '../api.js'
import { BATCH } from '../api/file-batches.js'
import { bytes } from '../vfs/paths.js'

const SLASH = 0x2f
const HERE = Buffer.from('.')

export interface Member<T> {
  item: T
  /** The last names of its two paths. */
  fromName: Buffer
  toName: Buffer
}

/** Files that go from one folder to another. */
export interface Batch<T> {
  from: Buffer
  to: Buffer
  members: Member<T>[]
  bytes: number
}

export class Batcher<T> {
  #batch: Batch<T> | undefined
  #nameBytes = 0

  /** `size` is the content that the call has to carry. Returns the previous batch if the item does not fit into it. */
  add(item: T, source: Path, target: Path, size = 0): Batch<T> | undefined {
    const [[from, fromName], [to, toName]] = [splitLast(source), splitLast(target)]
    const nameBytes = Math.max(fromName.length, toName.length)
    const fits =
      this.#batch?.from.equals(from) &&
      this.#batch.to.equals(to) &&
      this.#batch.members.length < BATCH.files &&
      this.#batch.bytes + size <= BATCH.bytes &&
      this.#nameBytes + nameBytes <= BATCH.nameBytes
    const previous = fits ? undefined : this.take()
    this.#batch ??= { from, to, members: [], bytes: 0 }
    this.#batch.members.push({ item, fromName, toName })
    this.#batch.bytes += size
    this.#nameBytes += nameBytes
    return previous
  }

  take(): Batch<T> | undefined {
    const batch = this.#batch
    this.#batch = undefined
    this.#nameBytes = 0
    return batch
  }
}

/** The batches for a call that carries no contents. */
export function batchesOf<T>(items: readonly T[], pathsOf: (item: T) => [source: Path, target: Path]): Batch<T>[] {
  const batcher = new Batcher<T>()
  return [...items.map((item) => batcher.add(item, ...pathsOf(item))), batcher.take()].filter((batch) => !!batch)
}

/** The folder of a path, and the bytes after its last slash. */
export function splitLast(path: Path): [folder: Buffer, name: Buffer] {
  const all = bytes(path)
  const slash = all.lastIndexOf(SLASH)
  return [slash < 0 ? HERE : all.subarray(0, Math.max(1, slash)), all.subarray(slash + 1)]
}

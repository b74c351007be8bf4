/** The calls with which a device takes content from its own plain copy of the files, instead of downloading it. */
import type { Path } from './basics.js'

export interface OfferedPart {
  path: Path
  offset: number
  length: number
}

export interface FillingApi {
  /**
   * Offers bytes that files are likely to contain, and stores the missing chunks that they match. `data` has the bytes
   * of all parts. Offer a file from its start to its end. No file changes, whatever is offered. Returns the indexes of
   * the parts that have turned out to differ from their files.
   */
  offerContent(parts: OfferedPart[], data: Buffer): Promise<number[]>
  /** Stops downloads in the background for up to a minute. 0 lets them continue. */
  holdDownloads(forMs: number): Promise<void>
  /** Lists a folder with a conflict name as this device's version of the folder beside it. Ignores any other path. */
  listFolderCopy(path: Path): Promise<void>
}

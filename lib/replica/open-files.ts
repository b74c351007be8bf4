import type { Op } from '../log/ops.js'
import type { Arrived } from '../order/engine.js'

/** The port through which the inbox asks the content layer before it applies entries of other devices. */
export interface OpenFiles {
  /** Whether any file has unflushed writes. */
  readonly areDirty: boolean
  /** Flushes these files, so that their writes are merged as concurrent. Undefined if there is nothing to wait for. */
  flush(inos: ReadonlySet<number>): Promise<unknown> | undefined
  /** The same without waiting, as far as that is possible. */
  flushNow(inos: ReadonlySet<number>): void
  /** Whether these waiting ops of this device must be applied before the slice, to protect an open file. */
  mustFollow(slice: readonly Arrived[], waiting: readonly Op[]): boolean
  /** Called before a slice is applied. The function that it returns is called right after. */
  beforeMerge(slice: readonly Arrived[]): (() => void) | undefined
}

export const NO_OPEN_FILES: OpenFiles = {
  areDirty: false,
  flush: () => undefined,
  flushNow: () => {},
  mustFollow: () => false,
  beforeMerge: () => undefined,
}

/** The port through which the disk layer asks the upkeep layer for space. */
export interface RoomMaker {
  /** Tries to free `bytes` on a full disk, and resolves to whether it did. Undefined if there is nothing to try. */
  makeRoom(bytes: number): Promise<boolean> | undefined
  /** Bytes of garbage that compaction can free. */
  reclaimableBytes(): number
  /** Bytes that only the automatic history takes. It gives them up when a write needs them. */
  historyBytes(): number
  /** Drops a little more of the automatic history than one deletion adds. */
  dropHistory(): void
  /** Bytes of local segments that can be removed because a back end has them. */
  droppableBytes(): number
  /** Whether a chunk that was fetched should be stored. `bytes` includes the chunks that are waiting for the disk. */
  mayKeep(chunk: number, bytes: number): boolean
}

export const NO_ROOM_MAKER: RoomMaker = {
  makeRoom: () => undefined,
  reclaimableBytes: () => 0,
  historyBytes: () => 0,
  dropHistory: () => {},
  droppableBytes: () => 0,
  mayKeep: () => true,
}

/** Tries each way of making room until one succeeds. Undefined if none has anything to try. */
export function firstToMakeRoom([first, ...rest]: (() => Promise<boolean> | undefined)[]):
  Promise<boolean> | undefined {
  if (!first) return undefined
  return first()?.then((isMade) => isMade || (firstToMakeRoom(rest) ?? false)) ?? firstToMakeRoom(rest)
}

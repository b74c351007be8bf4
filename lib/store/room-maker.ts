/** The port through which the disk layer asks the upkeep layer for space. */
export interface RoomMaker {
  /** Tries to free `bytes` on a full disk, and resolves to whether it did. Undefined if there is nothing to try. */
  makeRoom(bytes: number): Promise<boolean> | undefined
  /** Bytes of garbage that compaction can free. */
  reclaimableBytes(): number
  /** Bytes of local segments that can be removed because a back end has them. */
  droppableBytes(): number
  /** Whether a chunk that was fetched should be stored. `bytes` includes the chunks that are waiting for the disk. */
  mayKeep(chunk: number, bytes: number): boolean
}

export const NO_ROOM_MAKER: RoomMaker = {
  makeRoom: () => undefined,
  reclaimableBytes: () => 0,
  droppableBytes: () => 0,
  mayKeep: () => true,
}

/** Measures what a device lacks room for, and whether garbage collection would end that. */
import { slicer } from '../clock.js'
import { freeableBytes, historyIndexBytes, type FreeableHost } from '../history/freeable-bytes.js'
import type { Room } from '../store/room.js'
import type { Space } from '../store/space.js'

export interface RoomShortage {
  /** Content that should be on this device, and waits for room. A storage device may not know its size. */
  waiting?: {
    bytes: number
    floorBytes: number
    /** The part of the reported free space that only becomes free when it is needed. */
    occupiedBytes: number
  }
  /** How much has to be freed for that content, or else for a write. */
  lackingBytes: number
  /** What garbage collection has to free to make that much room. Absent if it cannot. */
  remedy?: 'garbage' | 'history'
}

export interface ShortageHost {
  readonly room: Room
  readonly space: Pick<Space, 'roomMaker'>
  readonly repair: { readonly repairProgress: { missing(): { chunks: number; bytes: number } } }
}

/** Undefined if the disk has room for writes, and no download waits for it. */
export function shortageOf({ room, repair, space }: ShortageHost): RoomShortage | undefined {
  if (!room.isHeld('background') && room.fits('background', 0)) return undefined
  const { chunks, bytes } = repair.repairProgress.missing()
  if (chunks > 0) {
    const maker = space.roomMaker.to
    const occupiedBytes = maker.reclaimableBytes() + maker.historyBytes() + maker.droppableBytes()
    const waiting = { bytes, floorBytes: room.floorBytes, occupiedBytes }
    return { waiting, lackingBytes: room.lackingBytes('background', bytes) }
  }
  const lackingBytes = room.lackingBytes('user', 0)
  return lackingBytes > 0 ? { lackingBytes } : undefined
}

/** As `shortageOf`, with the remedy. Room that downloads would fill again without coming to an end is none. */
export async function shortageWithRemedy(host: ShortageHost & FreeableHost): Promise<RoomShortage | undefined> {
  const shortage = shortageOf(host)
  if (!shortage || shortage.lackingBytes === 0) return shortage
  const maker = host.space.roomMaker.to
  const garbageBytes = maker.reclaimableBytes()
  // Downloads leave the floor alone, so any room that ends a refusal of writes is a gain.
  const neededBytes = host.room.lackingBytes('user', 0) || shortage.lackingBytes
  const indexBytes = historyIndexBytes(host)
  const mayHelp = garbageBytes + maker.historyBytes() + indexBytes >= neededBytes
  if (!mayHelp || (await freeableBytes(host, new Set(), slicer())) + indexBytes < neededBytes) return shortage
  return { ...shortage, remedy: garbageBytes >= neededBytes ? 'garbage' : 'history' }
}

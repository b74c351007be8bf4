/** Describes a lack of disk space. */
import type { DriveStatus, Finding } from '../api.js'
import type { RoomShortage } from './room-shortage.js'
import { formatSize } from './wording.js'

const NOTABLE_BYTES = 1 << 20
const REMEDIES = {
  garbage: '`dfs gc` makes room by freeing unused data.',
  history: '`dfs gc --free-history` makes room, but empties the trash and the previous versions on this device.',
}

/** Adds `dfs gc` to some advice, if it would help. */
export function withRemedy(advice: string, shortage: RoomShortage | undefined): string {
  return shortage?.remedy ? `${advice} ${REMEDIES[shortage.remedy]}` : advice
}

/** Undefined unless content waits for room. */
export function waitingForRoom(status: DriveStatus, shortage: RoomShortage | undefined): Finding | undefined {
  if (!shortage?.waiting) return undefined
  const { waiting, lackingBytes } = shortage
  const { floorBytes, occupiedBytes } = waiting
  const isStorage = status.keyKind === 'storage'
  const data = waiting.bytes > 0 ? `${isStorage ? 'At least ' : ''}${formatSize(waiting.bytes)} of data` : 'Some data'
  const amount = lackingBytes > 0 && !isStorage ? formatSize(lackingBytes) : 'some space'
  const resume = floorBytes > 0 ? `leave ${formatSize(floorBytes)} free, and resume` : 'resume'
  const includedBytes = Math.min(occupiedBytes, status.disk.freeBytes)
  const included =
    includedBytes >= NOTABLE_BYTES
      ? ` The ${formatSize(status.disk.freeBytes)} shown as free include ${formatSize(includedBytes)} that history or unneeded data still occupies.`
      : ''
  return {
    level: 'warning',
    code: 'disk-full',
    title: 'Not enough room',
    text: `${data} is missing on this device, because its disk has too little room. Downloads ${resume} when there is more.${included}`,
    advice: withRemedy(`Free ${amount} on the disk, or ${alternative(status)}.`, shortage),
  }
}

function alternative({ keyKind, cache, placement }: DriveStatus): string {
  if (keyKind === 'storage') return 'move the store to a larger one'
  if (placement?.lacking) return 'give this device a smaller share with `dfs devices set DEVICE --capacity SIZE`'
  if (placement || cache.limitBytes !== null) return 'keep fewer files here with `dfs unpin`'
  return 'keep only the files that you use here with a cache: `dfs mount --cache SIZE DIR`'
}

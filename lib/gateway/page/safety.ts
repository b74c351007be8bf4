/** Summarizes the drive's status in one sentence that says whether all data is safe. */
import type { Device, Status } from './api.js'
import { bytes, plural } from './format.js'

export interface Safety {
  level: 'safe' | 'busy' | 'danger'
  text: string
  /** A short form for narrow screens. */
  short: string
}

export function safetyOf(status: Status, devices: readonly Device[]): Safety {
  const { damaged, placement, onlyHere, chunks, cache, peers, lost, dirtyBytes, copies = 0 } = status
  const others = devices.filter((device) => !device.isThisDevice && !device.isAway)
  const isAlone = peers.length === 0
  if (lost)
    return {
      level: 'danger',
      short: 'Content is lost',
      text: `No device has the content of ${plural(lost.files, 'file')}: ${lost.paths.slice(0, 5).join(', ')}${lost.files > 5 ? ', …' : ''}`,
    }
  if (damaged > 0)
    return {
      level: 'danger',
      short: 'Damaged content',
      text: `${plural(damaged, 'piece')} of content on this device ${damaged === 1 ? 'is' : 'are'} damaged. ${isAlone ? 'No other device is connected that could mend it.' : 'It is being replaced from other devices.'}`,
    }
  if (others.length === 0)
    return {
      level: 'danger',
      short: 'On this device only',
      text: 'Everything is on this device alone. Add another one, and nothing is lost with it.',
    }
  if (placement?.isFull)
    return {
      level: 'danger',
      short: 'Devices are full',
      text: 'The devices have no room for all copies. Free some space, or add a device.',
    }
  if (placement && placement.copiesOwed > 0) {
    const left =
      placement.secondsLeft === null
        ? ''
        : `, which takes about ${placement.secondsLeft < 90 ? 'a minute' : plural(Math.ceil(placement.secondsLeft / 60), 'minute')}`
    return {
      level: isAlone ? 'danger' : 'busy',
      short: 'Copies are missing',
      text: `${bytes(placement.bytesOwed)} of copies are missing. ${isAlone ? 'No other device is connected.' : `They are being made${left}.`}`,
    }
  }
  if (onlyHere && onlyHere.files + onlyHere.changes > 0) {
    const isOne = (onlyHere.files || onlyHere.changes) === 1
    const what =
      onlyHere.files > 0
        ? `${plural(onlyHere.files, 'file')} (${bytes(onlyHere.bytes)})`
        : plural(onlyHere.changes, 'change')
    return {
      level: isAlone ? 'danger' : 'busy',
      short: isAlone ? 'No other device' : 'Copying',
      text: `${what} ${isOne ? 'is' : 'are'} on this device alone. ${isAlone ? `No other device is connected; ${isOne ? 'it is' : 'they are'} copied when one is.` : `${isOne ? 'It is' : 'They are'} being copied.`}`,
    }
  }
  if (chunks.owed > 0 && cache.limitBytes === null && !placement)
    return {
      level: 'busy',
      short: 'Fetching',
      text: `${bytes(chunks.owedBytes)} are still to come from other devices${isAlone ? ', of which none is connected' : ''}.`,
    }
  if (dirtyBytes > 0)
    return { level: 'busy', short: 'Saving', text: 'The latest changes are being written to the disk.' }
  if (placement && placement.possible < placement.wanted)
    return {
      level: 'danger',
      short: 'Too few devices',
      text: `${placement.wanted} copies are wanted, and only ${plural(placement.possible, 'device')} can keep one. Add a device.`,
    }
  if (copies < 2)
    return {
      level: isAlone ? 'danger' : 'busy',
      short: 'No second copy',
      text: 'Some files are not known to be on two devices. Copies in a cache do not count.',
    }
  if (!onlyHere)
    return { level: 'busy', short: 'Checking', text: 'It is not known yet whether other devices have everything.' }
  return {
    level: 'safe',
    short: 'All is safe',
    text:
      copies === 2
        ? 'Everything is safe: all files are on two devices.'
        : `Everything is safe: there are ${copies} copies of all files.`,
  }
}

/** Names the device that made a change. */
import type { TrashEntry } from '../api/trash.js'
import { encodeZ32 } from '../keys/zbase32.js'
import type { Replica } from '../replica/replica.js'
import { INO_HIGH } from '../tree/inode.js'

export function deviceOfOp(
  replica: Replica,
  own: { publicKey: Buffer },
  op: number,
): Pick<TrashEntry, 'device' | 'deviceName' | 'isThisDevice'> {
  const incarnation = Math.floor(op / INO_HIGH)
  const device = incarnation > 0 ? replica.log.deviceOf(incarnation) : undefined
  return {
    device: device ? encodeZ32(device) : null,
    deviceName: replica.tree.rows.author(incarnation),
    isThisDevice: device?.equals(own.publicKey) ?? false,
  }
}

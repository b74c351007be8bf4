/** The daemon's own check of a backup. It reads the metadata of one set, and a different share of its packs each time. */
import type { DriveKeys } from '../keys/derive.js'
import type { ListedSet } from './layout.js'
import { examinePack } from './pack.js'
import { readMetadata, readSetHead } from './set.js'
import { skipArchived, type Target } from './target.js'

/** Weekly checks then read everything within a year. */
const SHARES = 50

export interface SpotCheck {
  /** The names of the objects that are missing or damaged. */
  damaged: string[]
  /** The last pack that was read. */
  lastPack: string
}

/** Continues behind the pack `after`. Archived objects are skipped. */
export async function spotCheck(target: Target, keys: DriveKeys, set: ListedSet, after: string): Promise<SpotCheck> {
  const head = await readSetHead(target, set, keys.driveId)
  if (!head) return { damaged: [set.head.name], lastPack: after }
  const part = await readMetadata(target, head, { keys, onPart: () => {} }).catch(skipArchived)
  const damaged = part ? [part.name] : []
  const packs = head.packs.toSorted((a, b) => (a.name < b.name ? -1 : 1))
  const inTurn = [...packs.filter(({ name }) => name > after), ...packs.filter(({ name }) => name <= after)]
  const share = inTurn.slice(0, Math.ceil(packs.length / SHARES))
  for (const pack of share) {
    const examined = await target.read(pack).then((bytes) => examinePack(target, pack, bytes), skipArchived)
    if (examined?.isIntact === false) damaged.push(pack.name)
  }
  return { damaged, lastPack: share.at(-1)?.name ?? after }
}

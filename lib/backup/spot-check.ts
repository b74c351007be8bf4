/** The daemon's own check of a backup. It reads the metadata of one set, and a different share of its packs each time. */
import type { DriveKeys } from '../keys/derive.js'
import type { ListedSet } from './layout.js'
import { readMetadata } from './metadata.js'
import { examinePack } from './pack.js'
import type { PartReader } from './part-reader.js'
import { readSetHead } from './set.js'
import { skipArchived } from './target.js'

/** Weekly checks then read everything within a year. */
const SHARES = 50

export interface SpotCheck {
  /** The names of the objects that are missing or damaged. */
  damaged: string[]
  /** The last pack that was read. */
  lastPack: string
}

/** Continues behind the pack `after`. Archived objects are skipped. */
export async function spotCheck(
  reader: PartReader,
  keys: DriveKeys,
  set: ListedSet,
  after: string,
): Promise<SpotCheck> {
  const { target } = reader
  const head = await readSetHead(target, set, keys.driveId)
  if (!head) return { damaged: [set.head.name], lastPack: after }
  await readMetadata(reader, head, { keys, onPart: () => {} }).catch(skipArchived)
  const objects = await reader.objectsOf(head).catch(skipArchived)
  const damaged = [...reader.damaged]
  const packs = (objects?.packs ?? []).toSorted((a, b) => (a.name < b.name ? -1 : 1))
  const inTurn = [...packs.filter(({ name }) => name > after), ...packs.filter(({ name }) => name <= after)]
  const share = inTurn.slice(0, Math.ceil(packs.length / SHARES))
  for (const pack of share) {
    const examined = await target.read(pack).then((bytes) => examinePack(target, pack, bytes), skipArchived)
    if (examined?.isIntact === false) damaged.push(pack.name)
  }
  return { damaged, lastPack: share.at(-1)?.name ?? after }
}

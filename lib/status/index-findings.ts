/** What the status says about damage that the checksums of the index have found. */
import type { Finding, IndexDamage } from '../api.js'
import { plural } from './wording.js'

export function* indexFindings(damage: IndexDamage | undefined): Generator<Finding> {
  const about = { code: 'damaged', title: 'Damaged index' } as const
  if (damage?.damagedPages)
    yield {
      ...about,
      level: 'danger',
      text: `The index of this device has ${plural(damage.damagedPages, 'damaged page')}, so some files cannot be read here.`,
      advice:
        'Run `dfs fsck` to list them. Then join from another device or a backup with a new store, and copy over the changes that only this one has.',
    }
  if (damage?.hasLostCommits)
    yield {
      ...about,
      level: 'warning',
      text: 'After a crash, the log of the index was damaged or incomplete, so the last changes before it may be lost.',
      advice: 'Check the files that were saved just before the crash, and the disk.',
    }
  if (damage?.correctedPages)
    yield {
      ...about,
      level: 'warning',
      title: 'Corrected damage',
      text: `dfs has corrected a flipped bit in ${plural(damage.correctedPages, 'page')} of the index, and nothing is lost.`,
      advice: 'Check the disk and the memory of this machine.',
    }
}

/** What the status says about damage that the checksums of the index have found. */
import type { DriveStatus, Finding, IndexDamage } from '../api.js'
import { plural } from './wording.js'

const LOSSES: Record<IndexDamage['losses'][number], [what: string, advice: string]> = {
  history: ['previous versions and deleted files', 'Other devices and backups may still have them.'],
  settings: [
    'some settings of this device',
    'Check its backups, mailboxes, pins, cache size and the addresses of other devices.',
  ],
  changes: [
    'some changes that had not synced',
    'Check your recent work. Files that could not be put back are in a folder "recovered (conflict, ...)".',
  ],
}
const CHECK_HARDWARE = 'Check the disk and the memory of this machine.'

/** `name` says which index it is. */
export function* indexFindings(damage: IndexDamage | undefined, name = 'the index of this device'): Generator<Finding> {
  if (!damage) return
  const about = { code: 'damaged', title: 'Damaged index' } as const
  const { damagedPages, unrepaired, losses } = damage
  if (damagedPages)
    yield {
      ...about,
      level: 'danger',
      text: `Some files cannot be read, because ${name} has ${plural(damagedPages, 'damaged page')}.`,
      advice: 'Run `dfs repair`.',
    }
  if (unrepaired) {
    const { files, lacksOrder } = unrepaired
    const affected = [
      files !== 0 && (files === undefined ? 'an unknown number of files' : plural(files, 'file')),
      lacksOrder && "the drive's ordering mode",
    ].filter(Boolean)
    const effect = affected.length > 0 ? `has affected ${affected.join(' and ')}, and ` : ''
    yield {
      ...about,
      level: 'danger',
      text: `Damage to ${name} ${effect}keeps it from ${unrepaired.hasPeers ? 'syncing, ' : ''}making backups and freeing space.`,
      advice: unrepaired.hasPeers
        ? 'Start dfs on another device, and run `dfs repair` here.'
        : 'Run `dfs repair` to list the files and the next steps.',
    }
  }
  if (damage.hasLostCommits)
    yield {
      ...about,
      level: 'warning',
      text: `After a crash, the log of ${name} was damaged or incomplete, so the last changes before it may be lost.`,
      advice: 'Check the files that were saved just before the crash, and the disk.',
    }
  for (const [what, advice] of losses.map((kind) => LOSSES[kind]))
    yield { ...about, level: 'warning', text: `Damage to ${name} may have cost ${what}.`, advice }
  const repaired = { ...about, level: 'warning', title: 'Repaired damage', advice: CHECK_HARDWARE } as const
  if (damage.wasRebuilt && !unrepaired) yield { ...repaired, text: `dfs has rebuilt ${name}, which was damaged.` }
  if (damage.wasKeyFileCorrected)
    yield { ...repaired, text: 'dfs has corrected a flipped bit in a key file of this device, and nothing is lost.' }
  if (damage.correctedPages)
    yield {
      ...repaired,
      text: `dfs has corrected a flipped bit in ${plural(damage.correctedPages, 'page')} of ${name}, and nothing is lost.`,
    }
}

/** Whether the status counts no files only because the index is damaged. */
export function hidesFiles({ files, indexDamage }: Pick<DriveStatus, 'files' | 'indexDamage'>): boolean {
  return (
    files === 0 && Boolean(indexDamage?.damagedPages || (indexDamage?.unrepaired && indexDamage.unrepaired.files !== 0))
  )
}

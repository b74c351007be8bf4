/** The rows of the call table for backups. */
import type { BackupsApi } from '../api/backups.js'
import { arg, options, type CallOf } from './call.js'
import { boolean, count, described, flag, nullable, optional, text, textMap, texts } from './fields.js'
import { abortSignal, progress } from './params.js'

const name = arg('name', text)
const addOptions = options({
  address: text,
  credentials: optional(textMap),
  everyMs: optional(nullable(count)),
  checkEveryMs: optional(nullable(count)),
  keepDaily: optional(count),
  keepWeekly: optional(count),
  keepMonthly: optional(count),
  keepAll: optional(boolean),
  takeOver: optional(boolean),
})

export const BACKUP_CALLS = {
  backups: {
    access: 'read-drive',
    survivesReopen: true,
    params: [],
    rest: { summary: 'List the backups of this device, and whether they are overdue' },
  },
  // A token must not make the daemon write to its machine's folders, load plug-ins, or end the owner's backups.
  addBackup: { access: 'owner', params: [name, addOptions] },
  previewBackup: { access: 'owner', params: [name, addOptions] },
  removeBackup: { access: 'owner', params: [name] },
  releaseBackupSets: { access: 'owner', params: [name, arg('ids', texts())] },
  backupSets: {
    access: 'read-drive',
    params: [name],
    rest: { summary: 'List the sets in the target of a backup' },
  },
  runBackup: {
    access: 'write-drive',
    params: [name, progress, abortSignal],
    rest: { summary: 'Run a backup now' },
  },
  checkBackup: {
    access: 'write-drive',
    params: [
      name,
      options({ data: described(flag, { description: 'also read and verify all file contents' }) }),
      progress,
      abortSignal,
    ],
    rest: { summary: 'Check a backup for damage' },
  },
} as const satisfies { [Name in keyof BackupsApi]: CallOf<BackupsApi[Name]> }

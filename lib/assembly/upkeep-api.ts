/** The calls of a drive that concern its history and its backups. `Drive` adds the others. */
import type {
  AddBackupOptions,
  BackupCheck,
  BackupContents,
  BackupPreview,
  BackupReport,
  BackupStatus,
  CreateSnapshotOptions,
  Dirent,
  FileHandle,
  RestoreOptions,
  RestoreReport,
  RetentionLoss,
  Snapshot,
  TrashListing,
  TrashOptions,
  UndeleteOptions,
  UndeleteReport,
  OnProgress,
  Path,
} from '../api.js'
import type { ChangedItem, MergeSummary, RecentChanges, UndoOptions, UndoReport } from '../api/recent-changes.js'
import type { AddMailboxOptions, MailboxRecovery, MailboxReport, MailboxStatus } from '../api/mailboxes.js'
import { PathApi } from '../vfs/path-api.js'
import type { Parts } from './assemble.js'

export class UpkeepApi extends PathApi {
  declare readonly trashCan: Parts['trashCan']
  declare readonly changeLog: Parts['changeLog']
  declare readonly retention: Parts['retention']
  declare readonly historyBudget: Parts['historyBudget']
  declare readonly pastFolders: Parts['pastFolders']
  declare readonly namedSnapshots: Parts['namedSnapshots']
  declare readonly backupJobs: Parts['backupJobs']
  declare readonly mailboxJobs: Parts['mailboxJobs']

  async mailboxes(): Promise<MailboxStatus[]> {
    return this.mailboxJobs.list()
  }

  addMailbox(name: string, options: AddMailboxOptions): Promise<{ notices: string[] }> {
    return this.mailboxJobs.add(name, options)
  }

  removeMailbox(name: string): Promise<{ isCleared: boolean }> {
    return this.mailboxJobs.remove(name)
  }

  syncMailbox(name: string, onProgress?: OnProgress, signal?: AbortSignal): Promise<MailboxReport> {
    return this.mailboxJobs.sync(name, onProgress, signal)
  }

  recoverMailbox(name: string, onProgress?: OnProgress, signal?: AbortSignal): Promise<MailboxRecovery> {
    return this.mailboxJobs.recover(name, onProgress, signal)
  }

  trash(path?: Path, options?: TrashOptions): Promise<TrashListing> {
    return this.trashCan.trash(path, options)
  }

  undelete(path: Path, options?: UndeleteOptions, onProgress?: OnProgress): Promise<UndeleteReport> {
    return this.trashCan.undelete(path, options, onProgress)
  }

  recentChanges(path: Path, options?: { limit?: number; signal?: AbortSignal }): Promise<RecentChanges> {
    return this.changeLog.recentChanges(path, options)
  }

  mergeSummaries(options?: { signal?: AbortSignal }): Promise<MergeSummary[]> {
    return this.changeLog.mergeSummaries(options)
  }

  changeSince(mark?: string): Promise<{ mark: string; id: string | null }> {
    return this.changeLog.changeSince(mark)
  }

  changeItems(id: string, options?: { signal?: AbortSignal }): Promise<ChangedItem[]> {
    return this.changeLog.changeItems(id, options)
  }

  undoChange(id: string, options?: UndoOptions): Promise<UndoReport> {
    return this.changeLog.undoChange(id, options)
  }

  async previewRetention(value: string): Promise<{ loss: RetentionLoss | null }> {
    return { loss: await this.retention.preview(value) }
  }

  async previewCache(bytes: number): Promise<{ historyBytes: number }> {
    return { historyBytes: this.historyBudget.bytesBeyondCache(bytes) }
  }

  openThen(path: Path, when: number | { version: string }): Promise<FileHandle> {
    return this.retention.open(Buffer.from(path), when)
  }

  opendirThen(path: Path, atMs: number, options?: { after?: number }): AsyncIterable<Dirent> {
    return this.pastFolders.opendir(path, atMs, options)
  }

  snapshots(): Promise<Snapshot[]> {
    return this.namedSnapshots.snapshots()
  }

  createSnapshot(name: string, options?: CreateSnapshotOptions, onProgress?: OnProgress): Promise<Snapshot> {
    return this.namedSnapshots.createSnapshot(name, options, onProgress)
  }

  removeSnapshot(name: string): Promise<void> {
    return this.namedSnapshots.removeSnapshot(name)
  }

  restore(path: Path, options: RestoreOptions, onProgress?: OnProgress): Promise<RestoreReport> {
    return this.retention.restore(Buffer.from(path), options, onProgress)
  }

  async backups(): Promise<BackupStatus[]> {
    return this.backupJobs.list()
  }

  addBackup(name: string, options: AddBackupOptions): Promise<{ notices: string[] }> {
    return this.backupJobs.add(name, options)
  }

  previewBackup(name: string, options: AddBackupOptions): Promise<BackupPreview> {
    return this.backupJobs.preview(name, options)
  }

  removeBackup(name: string): Promise<void> {
    return this.backupJobs.remove(name)
  }

  releaseBackupSets(name: string, ids: string[]): Promise<void> {
    return this.backupJobs.release(name, ids)
  }

  backupSets(name: string): Promise<BackupContents> {
    return this.backupJobs.sets(name)
  }

  runBackup(name: string, onProgress?: OnProgress, signal?: AbortSignal): Promise<BackupReport> {
    return this.backupJobs.run(name, onProgress, signal)
  }

  checkBackup(
    name: string,
    options?: { data?: boolean },
    onProgress?: OnProgress,
    signal?: AbortSignal,
  ): Promise<BackupCheck> {
    return this.backupJobs.check(name, options, onProgress, signal)
  }
}

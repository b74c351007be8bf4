import type { Unfinished } from '../vfs/temporary-names.js'
import type { FileViews } from '../vfs/views/file-views.js'
import type { FolderViews } from './folder-views.js'
import type { VersionEdits, VersionEditsHost } from './version-edits.js'

/** What saving any version needs. */
export interface SaveVersionHost extends VersionEditsHost {
  readonly device: { readonly publicKey: Buffer }
  readonly unfinished: Unfinished
  readonly edits: VersionEdits
  readonly folderViews: FolderViews
  readonly fileViews: FileViews | undefined
}

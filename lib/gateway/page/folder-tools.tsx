/** The toolbar of a folder while nothing is selected. A narrow window has the rarer tools in a menu. */
import type { ComponentChildren, JSX } from 'preact'
import { Tool } from './folder-bars.js'
import { MenuButton, type Action } from './menu.js'
import { UploadButton, usePicker, type Picked } from './picking.js'

interface Props {
  count: string
  /** Undefined if the user may not add anything. */
  onPicked: ((picked: Picked[]) => void) | undefined
  onNewFolder(): void
  onHistory: (() => void) | undefined
  deleted: { count: number; isShown: boolean; show(isShown: boolean): void }
  children: ComponentChildren
}

export function FolderTools({ count, onPicked, onNewFolder, onHistory, deleted, children }: Props): JSX.Element {
  const picker = usePicker(true, (picked) => onPicked?.(picked))
  const uploadFolder: Action | undefined = onPicked && { icon: 'folder', text: 'Upload folder', run: picker.open }
  const showDeleted: Action | false = deleted.count > 0 && {
    icon: 'trash',
    text: `${deleted.isShown ? 'Hide' : 'Show'} ${deleted.count} deleted`,
    run: () => deleted.show(!deleted.isShown),
  }
  const history: Action | undefined = onHistory && { icon: 'time', text: 'History', run: onHistory }
  const rare = [uploadFolder, showDeleted, history].flatMap((action) => action || [])
  return (
    <div class="tools" role="toolbar" aria-label="Folder">
      {onPicked && uploadFolder && (
        <>
          <UploadButton text="Upload" onPicked={onPicked} />
          <Tool {...uploadFolder} class="secondary" />
          {picker.input}
          <Tool icon="add" text="New folder" run={onNewFolder} />
        </>
      )}
      <span class="quiet count">{count}</span>
      {showDeleted && <Tool {...showDeleted} class="plain secondary" />}
      {history && <Tool {...history} class="plain secondary" />}
      {rare.length > 0 && <MenuButton label="More tools" class="icon-only overflow" actions={rare} />}
      {children}
    </div>
  )
}

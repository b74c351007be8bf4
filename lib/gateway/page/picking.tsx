/** Lets the user pick files and folders to upload. */
import type { JSX } from 'preact'
import { useLayoutEffect, useRef } from 'preact/hooks'
import { Icon } from './icons.js'

/** `path` is a folder relative to the upload's destination, such as 'trip/day 1/'. It is empty if there is no `file`. */
export interface Picked {
  file?: File | undefined
  path: string
}

/** Collects the files of a drag-and-drop, including those in dropped folders. */
export async function pickedFrom(transfer: DataTransfer): Promise<Picked[]> {
  const entries = [...transfer.items].map((item) => item.webkitGetAsEntry()).filter((entry) => entry !== null)
  const out: Picked[] = []
  const walk = async (entry: FileSystemEntry, path: string): Promise<void> => {
    if (entry.isFile) {
      out.push({
        file: await new Promise<File>((resolve, reject) => (entry as FileSystemFileEntry).file(resolve, reject)),
        path,
      })
      return
    }
    const reader = (entry as FileSystemDirectoryEntry).createReader()
    const [own, before] = [`${path}${entry.name}/`, out.length]
    for (;;) {
      // readEntries returns batches of up to 100 entries, and an empty one at the end.
      const part = await new Promise<FileSystemEntry[]>((resolve, reject) => reader.readEntries(resolve, reject))
      if (part.length === 0) break
      for (const one of part) await walk(one, own)
    }
    if (out.length === before) out.push({ path: own })
  }
  for (const entry of entries) await walk(entry, '')
  return out
}

/** `open` shows the browser's dialog for files or a folder. `input` has to be rendered. */
export function usePicker(
  isFolder: boolean,
  onPicked: (picked: Picked[]) => void,
): { open(): void; input: JSX.Element } {
  const own = useRef<HTMLInputElement>(null)
  useLayoutEffect(() => {
    if (own.current) own.current.webkitdirectory = isFolder
  })
  const take = (): void => {
    onPicked([...own.current!.files!].map((file) => ({ file, path: file.webkitRelativePath.replace(/[^/]*$/, '') })))
    own.current!.value = ''
  }
  const label = isFolder ? 'Folder to upload' : 'Files to upload'
  return {
    open: () => own.current!.click(),
    input: <input ref={own} class="unseen" type="file" multiple tabIndex={-1} aria-label={label} onChange={take} />,
  }
}

export function UploadButton({ text, onPicked }: { text: string; onPicked(picked: Picked[]): void }): JSX.Element {
  const { open, input } = usePicker(false, onPicked)
  return (
    <>
      <button type="button" class="primary" onClick={open}>
        <Icon name="upload" />
        <span>{text}</span>
      </button>
      {input}
    </>
  )
}

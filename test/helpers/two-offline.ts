/** Two drives that work apart, for tests of what dfs does after a merge. */
import type { Assert } from 'brittle'
import type { Drive } from '../../lib/drive.js'
import { Group } from './group.js'

export async function pair(t: Assert, files: Record<string, string>): Promise<Group> {
  const group = await Group.of(t, ['desk', 'laptop'])
  const { fs } = group.drives[0]
  for (const [path, text] of Object.entries(files)) {
    await fs.mkdir(path.replace(/[^/]+$/, ''), { recursive: true })
    await fs.writeFile(path, text)
  }
  return group
}

export async function filesOf({ fs }: Drive, dir = ''): Promise<string[]> {
  const found: string[] = []
  for (const entry of await fs.readdir(dir || '/', { withFileTypes: true })) {
    const path = `${dir}/${String(entry.name)}`
    if (entry.isDirectory()) found.push(...(await filesOf({ fs } as Drive, path)))
    else found.push(`${path.replace(/, [\d-]+\)/, ')')}=${await fs.readFile(path, 'utf8')}`)
  }
  return found.sort()
}

export async function expectFiles(t: Assert, group: Group, files: string[]): Promise<void> {
  await group.restsIn(
    `the files are ${files.join(' ')}`,
    async (drive) => String(await filesOf(drive)) === String(files),
  )
  for (const drive of group.drives) t.alike(await filesOf(drive), files)
}

export async function trash({ fs }: Drive, name: string, dir = ''): Promise<void> {
  for (const part of ['files', 'info']) await fs.mkdir(`/.Trash-1000/${part}`, { recursive: true, mode: 0o700 })
  await fs.writeFile(`/.Trash-1000/info/${name}.trashinfo`, '[Trash Info]\nPath=elsewhere\n')
  await fs.rename(`${dir}/${name}`, `/.Trash-1000/files/${name}`)
}

export const saveByRename = async ({ fs }: Drive, path: string, text: string): Promise<void> => {
  await fs.readFile(path)
  await fs.writeFile(`${path}.tmp`, text)
  await fs.rename(`${path}.tmp`, path)
}

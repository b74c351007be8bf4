/**
 * Finds what file managers have moved into their own trash. By the freedesktop.org specification, such a *can* has the
 * item in `files/NAME`, and its original path in `info/NAME.trashinfo`. Once the item has left, both are in the history.
 */
import { slicer, toMs } from '../clock.js'
import { isDfsError } from '../errors.js'
import type { ReadEngine } from '../file/read.js'
import { inodeBelow } from '../git/directories.js'
import { readText } from '../git/read-whole.js'
import { MAX_NAME_BYTES } from '../limits.js'
import { ROOT_INO, type Inode } from '../tree/inode.js'
import type { NameStep } from '../tree/steps.js'
import type { Tree } from '../tree/tree.js'
import { entriesOf } from '../tree/walk.js'
import { readChanges, type FeedHost } from './change-feed.js'
import { Folders } from './folders.js'

const INFO_SUFFIX = '.trashinfo'
const MAX_INFO_BYTES = 16 << 10
const PARALLEL_READS = 64

export interface DesktopTrashHost extends FeedHost {
  readonly tree: Tree
  readonly reader: Pick<ReadEngine, 'start'>
}

/** Paths and names are in Latin-1. */
export interface TrashedItem {
  inode: Inode
  info: Inode
  can: string
  canIno: number
  /** Its name in the can. */
  name: string
  state: 'present' | 'emptied' | 'restored'
  /** When it was moved into the can. */
  timeMs: number
  /** The original path. Undefined if the contents of `info` are not available, and empty if they are invalid. */
  origin?: string
}

/** Whether a path is a can, or lies inside one. */
export function isInCan(path: string): boolean {
  return /^\/\.Trash[-/]\d+(\/|$)/.test(path)
}

export function infoPathOf({ can, name }: Pick<TrashedItem, 'can' | 'name'>): string {
  return `${can}/info/${name}${INFO_SUFFIX}`
}

/** Newest first. `pause` lets other work run, and may throw. */
export async function trashedItems(
  host: DesktopTrashHost,
  pause: () => Promise<void> | undefined,
): Promise<TrashedItem[]> {
  const { tree } = host
  const items: TrashedItem[] = []
  for (const [above, parent] of [
    ['/', ROOT_INO],
    ['/.Trash/', inodeBelow(tree, tree.get(ROOT_INO)!, '.Trash')?.ino],
  ] as const) {
    for (const { name, ino } of parent ? await foldersIn(host, parent, (one) => isInCan(above + one)) : []) {
      for await (const item of itemsIn(host, above + name, ino)) {
        items.push(item)
        await pause()
      }
    }
  }
  let mayFetch = true
  const read = async (item: TrashedItem): Promise<void> => {
    if (!mayFetch && tree.rows.firstMissing(item.info.ino, 0, item.info.size) !== undefined) return
    try {
      item.origin =
        item.info.size > MAX_INFO_BYTES ? '' : originIn(await readText(host.reader, item.info, MAX_INFO_BYTES))
    } catch (error) {
      if (!isDfsError(error, 'EIO')) throw error
      mayFetch = false
    }
  }
  for (let at = 0; at < items.length; at += PARALLEL_READS, await pause())
    await Promise.all(items.slice(at, at + PARALLEL_READS).map(read))
  return items.sort((a, b) => b.timeMs - a.timeMs)
}

/** The present and the deleted folders with a wanted name. Some people empty the trash by deleting the can. */
async function foldersIn(
  host: DesktopTrashHost,
  parent: number,
  isWanted: (name: string) => boolean,
): Promise<{ name: string; ino: number }[]> {
  const [{ tree }, pause] = [host, slicer()]
  const found: { name: string; ino: number }[] = []
  const offer = (name: string, ino: number): unknown =>
    isWanted(name) && tree.get(ino)?.isDir && found.push({ name, ino })
  for (const { name, ino } of entriesOf(tree, parent)) {
    offer(name.toString('latin1'), ino)
    await pause()
  }
  for await (const step of readChanges(host, { leaving: [parent] }))
    if (step.what === 'name' && step.isGone && tree.get(step.was)?.nlink === 0)
      offer(tree.openName(step.key, step.name).toString('latin1'), step.was)
  return found
}

async function* itemsIn(host: DesktopTrashHost, can: string, canIno: number): AsyncGenerator<TrashedItem> {
  const { tree } = host
  const parts = await foldersIn(host, canIno, (name) => name === 'files' || name === 'info')
  const [files, infos] = ['files', 'info'].map((wanted) =>
    parts.flatMap(({ name, ino }) => (name === wanted ? ino : [])),
  )
  if (files.length === 0 || infos.length === 0) return
  const seen = new Set<number>()
  const itemOf = (
    name: string,
    inode: Inode | undefined,
    info: Inode | undefined,
    state: TrashedItem['state'],
  ): TrashedItem[] => {
    if (!inode || !info?.isFile) return []
    // If it was trashed again later, it has been restored in between.
    const isEarlier = state !== 'present' && seen.has(inode.ino)
    seen.add(inode.ino)
    return [
      {
        inode,
        info,
        can,
        canIno,
        name,
        state: isEarlier ? 'restored' : state,
        timeMs: Math.floor(toMs(info.mtime, info.mtimeNs)),
      },
    ]
  }
  for (const entry of entriesOf(tree, files[0])) {
    const name = entry.name.toString('latin1')
    yield* itemOf(
      name,
      tree.get(entry.ino),
      inodeBelow(tree, tree.get(ROOT_INO)!, infoPathOf({ can, name })),
      'present',
    )
  }
  const [departures, formerInfos] = [[] as NameStep[], new Map<string, number[]>()]
  const nameOf = ({ key, name }: NameStep): string => tree.openName(key, name).toString('latin1')
  for await (const step of readChanges(host, { leaving: [...files, ...infos] })) {
    if (step.what !== 'name') continue
    if (files.includes(step.ino)) departures.push(step)
    // GLib first creates an empty file, and then replaces it.
    else if (step.how === 'unlink' || !step.isGone)
      formerInfos.set(nameOf(step), [...(formerInfos.get(nameOf(step)) ?? []), step.was])
  }
  const folders = new Folders(tree, Buffer.from(can, 'latin1'))
  for (const step of departures) {
    const [name, inode] = [nameOf(step), tree.get(step.was)]
    const info = tree.get(formerInfos.get(name + INFO_SUFFIX)?.shift() ?? 0)
    const last = inode?.nlink === 0 ? folders.folderOf(inode) : undefined
    yield* itemOf(name, inode, info, last && folders.isInScope(last) ? 'emptied' : 'restored')
  }
}

/** Only a path inside the drive counts. */
export function originIn(info: string): string {
  const escaped = /^Path=([^\r\n]*)/m.exec(info)?.[1] ?? ''
  const path = escaped.replace(/%([0-9a-f]{2})/gi, (_, hex: string) => String.fromCharCode(parseInt(hex, 16)))
  const isName = (name: string): boolean => !/^\.{0,2}$|\0/.test(name) && name.length <= MAX_NAME_BYTES
  return path.split('/').every(isName) && !isInCan(`/${path}`) ? `/${path}` : ''
}

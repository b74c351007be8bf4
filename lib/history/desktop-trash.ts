/**
 * Finds what file managers have moved into their own trash. By the freedesktop.org specification, such a *can* has the
 * item in `files/NAME`, and its original path in `info/NAME.trashinfo`. Once the item has left, both are in the history.
 * The rename into the can says more reliably where an item came from, for as long as the history has it.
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
import { Folders, type Folder } from './folders.js'

export const INFO_SUFFIX = '.trashinfo'
const MAX_INFO_BYTES = 16 << 10
/** PATH_MAX of Linux. */
const MAX_ABSOLUTE_BYTES = 4096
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
  /** The step that took its former name. */
  source: NameStep | undefined
  /** The original path. Undefined if it is only in `info`, whose contents are not available, and empty if they are invalid. */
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
  items.sort((a, b) => b.timeMs - a.timeMs)
  const folders = new Folders(tree, Buffer.from('/'))
  const origins = new Map<number, string>()
  // A folder was trashed after the items that came out of it, so it is placed first.
  for (const item of items) {
    item.origin = item.source && pathBefore(tree, folders, item.source, origins)
    if (item.origin && item.state !== 'restored') origins.set(item.inode.ino, item.origin)
    await pause()
  }
  const unplaced = items.filter(({ origin }) => origin === undefined)
  const isFolder = (path: string): boolean => inodeBelow(tree, tree.get(ROOT_INO)!, path)?.isDir === true
  let mayFetch = true
  const read = async (item: TrashedItem): Promise<void> => {
    if (!mayFetch && tree.rows.firstMissing(item.info.ino, 0, item.info.size) !== undefined) return
    try {
      item.origin =
        item.info.size > MAX_INFO_BYTES
          ? ''
          : originIn(await readText(host.reader, item.info, MAX_INFO_BYTES), isFolder)
    } catch (error) {
      if (!isDfsError(error, 'EIO')) throw error
      mayFetch = false
    }
  }
  for (let at = 0; at < unplaced.length; at += PARALLEL_READS, await pause())
    await Promise.all(unplaced.slice(at, at + PARALLEL_READS).map(read))
  return items
}

/** The path of the name that a step has changed, unless that is in a can. `origins` has those of trashed folders. */
function pathBefore(tree: Tree, folders: Folders, step: NameStep, origins: Map<number, string>): string | undefined {
  let path = `/${tree.openName(step.key, step.name).toString('latin1')}`
  for (let at: Folder | undefined = folders.get(step.ino); at; at = at.parent) {
    if (origins.has(at.ino)) return origins.get(at.ino)! + path
    if (!at.parent) return isInCan(path) ? undefined : path
    path = `/${at.name.toString('latin1')}${path}`
  }
  return undefined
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
  /** By inode, newest first. */
  const sources = new Map<number, NameStep[]>()
  for await (const step of readChanges(host, { entering: files }))
    if (step.what === 'name' && !sources.get(step.was)?.push(step)) sources.set(step.was, [step])
  const seen = new Set<number>()
  const itemOf = (
    name: string,
    inode: Inode | undefined,
    info: Inode | undefined,
    state: TrashedItem['state'],
  ): TrashedItem[] => {
    const source = inode && sources.get(inode.ino)?.shift()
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
        source,
        timeMs: source?.tMs ?? Math.floor(toMs(info.mtime, info.mtimeNs)),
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

/**
 * Only a path inside the drive counts. An absolute path starts with the mount point on some device, which is unknown.
 * It is taken to be the shortest start after which the path names a folder of the drive.
 */
export function originIn(info: string, isFolder: (path: string) => boolean = () => false): string {
  const escaped = /^Path=([^\r\n]*)/m.exec(info)?.[1] ?? ''
  const path = escaped.replace(/%([0-9a-f]{2})/gi, (_, hex: string) => String.fromCharCode(parseInt(hex, 16)))
  const isName = (name: string): boolean => !/^\.{0,2}$|\0/.test(name) && name.length <= MAX_NAME_BYTES
  const names = path.replace(/^\//, '').split('/')
  if (!names.every(isName)) return ''
  if (path.startsWith('/')) {
    if (names.length < 2 || path.length > MAX_ABSOLUTE_BYTES) return ''
    do names.shift()
    while (names.length > 1 && !isFolder(names.slice(0, -1).join('/')))
  }
  return isInCan(`/${names.join('/')}`) ? '' : `/${names.join('/')}`
}

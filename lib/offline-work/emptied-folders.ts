/**
 * A move wins against a removal. But a folder is removed file by file, and those removals do not conflict with its move, so
 * the merge leaves the moved folder empty. It gets back what the moving device had in it. So does a git repository that
 * one device has removed while another worked in it, because its changed files are of no use without the rest.
 */
import { foldersUpFrom, isGitDirectory } from '../git/directories.js'
import { foldersAbove, foldersFrom } from '../tree/inode-permissions.js'
import type { Inode } from '../tree/inode.js'
import { folderName } from '../tree/tree-units.js'
import { isPutAside } from '../tree/whole-folders.js'
import { bytesOf, isMove, type Move, type Name } from './recent-ops.js'
import { RefilledFiles } from './refilled-files.js'
import type { Scene } from './scene.js'
import { isStray } from './stray-files.js'

/** A file or folder that has lost a name. */
interface Removed {
  inode: Inode
  name: string
  /** The op that has taken the name. */
  id: number
}

/** A folder that a move, or the last work in it, has saved from the op `removal`. */
interface Rescue {
  id: number
  /** The folder that it lay in before the move. */
  from?: number
  removal: number
}

type Step = () => void

/** The entries of a work tree, of a repository, and of the git directory of a linked work tree. */
const GIT_MARKS = [['.git'], ['HEAD', 'objects', 'refs'], ['HEAD', 'commondir']]

export class EmptiedFolders {
  readonly #scene: Scene
  readonly #refilled: RefilledFiles
  /** By former folder. Created for the first rescue, because most reviews have none. */
  #removed: Map<number, Removed[]> | undefined

  constructor(scene: Scene) {
    this.#scene = scene
    this.#refilled = new RefilledFiles(scene)
  }

  /** Call it for each file and folder whose names have changed, or that was removed. */
  *refill(ino: number): Generator<Step, undefined> {
    if (this.#refilled.has(ino)) yield () => this.#refilled.unite(ino)
    const rescue = this.#rescueOf(ino)
    if (!rescue) return
    const folders = [{ former: ino, dir: ino }]
    const files = new Map<number, Step[]>()
    for (const { former, dir } of folders) {
      for (const item of this.#removedFrom(former)) {
        const step = (): void => {
          const place = { dir, name: item.name }
          if (this.#isDue(item, former, place, rescue)) this.#bringBack(item.inode, place, rescue)
          const there = item.inode.isDir ? this.#scene.places.at(place)?.inode : undefined
          if (there?.isDir) folders.push({ former: item.inode.ino, dir: there.ino })
        }
        if (item.inode.isDir) yield step
        else files.getOrInsert(item.inode.ino, []).push(step)
      }
    }
    // A file gets all its names in one step. With only one, a merge would drop it in favour of another device's equal copy.
    for (const names of files.values()) yield () => names.forEach((step) => step())
  }

  #rescueOf(ino: number): Rescue | undefined {
    const { tree, ops, places } = this.#scene
    const removal = ops.removals.get(ino)
    const folder = removal === undefined ? undefined : tree.get(ino)
    if (removal === undefined || !folder?.isDir || folder.nlink === 0) return undefined
    // Neither a deletion nor a move with which dfs has tidied up shows that anybody wants to keep the folder.
    const isByDfs = ({ id, gained }: Move): boolean =>
      ops.isTidying(id) || (ops.factsOf(id)?.reason === 'folder-version' && isPutAside(bytesOf(gained.name)))
    const isRescue = (one: Move): boolean =>
      ops.areConcurrent(one.id, removal) && !isByDfs(one) && !this.#scene.trash.leadsInto(one)
    const move = ops.changesOf(ino).filter(isMove).findLast(isRescue)
    const work = this.#lastWorkIn(folder, removal)
    const id = work ?? move?.id
    const last = move && id !== undefined && ops.hasSeen(move.id, id) ? move.id : id
    if (last === undefined) return undefined
    // Submodules and linked work trees have their git directories inside that of their repository.
    const above = work === undefined ? [] : [...foldersUpFrom(tree, folder.parent)]
    const top = above.findLast((one) => isGitDirectory(tree, one)) ?? folder
    if (!places.isOrdinary(top, places.of(top))) return undefined
    return { id: last, removal, ...(move && { from: move.lost.dir }) }
  }

  /** If the folder was a repository or a work tree, the last change in it that is concurrent with its removal. */
  #lastWorkIn(folder: Inode, removal: number): number | undefined {
    const { tree, ops, places, knowsGit } = this.#scene
    const removed = new Set(knowsGit ? this.#removedFrom(folder.ino).map(({ name }) => name) : [])
    const had = (name: string): boolean => removed.has(name) || places.at({ dir: folder.ino, name }) !== undefined
    if (!knowsGit || !GIT_MARKS.some((names) => names.every(had))) return undefined
    if (isPutAside(folderName(tree, folder))) return undefined
    const isInside = (ino: number): boolean => {
      const inode = tree.get(ino)
      return Boolean(inode?.nlink) && ino !== folder.ino && tree.isWithin(tree.get(inode!.parent)!, folder)
    }
    return ops.written
      .filter((ino) => isInside(ino) && !isStray(this.#scene, tree.get(ino)!))
      .flatMap((ino) => ops.writesTo(ino))
      .filter((id) => ops.areConcurrent(id, removal) && !ops.isTidying(id))
      .sort((a, b) => ops.compare(a, b))
      .at(-1)
  }

  /** Whether the rescuing device had the item, only the removing device has taken it away, and nothing has taken its place. */
  #isDue({ inode, name, id }: Removed, former: number, place: Name, rescue: Rescue): boolean {
    const { tree, ops, places } = this.#scene
    const [file, { removal }] = [tree.get(inode.ino), rescue]
    const creation = ops.creations.get(inode.ino)
    const isHere = (one: Name | undefined): boolean => ops.isSame(one, { dir: former, name })
    const changes = ops.changesOf(inode.ino)
    // The removal of another hard link says nothing about this one.
    const losses = changes.filter(({ lost, gained, discarded }) => lost && (gained || discarded || isHere(lost)))
    const isNewName = changes.some((change) => isHere(change.gained) && !ops.hasSeen(rescue.id, change.id))
    return (
      file !== undefined &&
      (file.nlink === 0 || (!file.isDir && !isNewName && !tree.rows.conflicts.has(file.ino))) &&
      Boolean(tree.get(place.dir)?.nlink) &&
      !ops.hasSeen(rescue.id, id) &&
      [id, ...losses.map((loss) => loss.id)].every((one) => ops.hasSeen(removal, one)) &&
      (creation === undefined || ops.hasSeen(rescue.id, creation)) &&
      !places.at(place) &&
      !ops.isFilledAfter(place, rescue.id)
    )
  }

  #bringBack(inode: Inode, place: Name, rescue: Rescue): void {
    const { tree, ops, edits } = this.#scene
    if (inode.isDir) return void edits.createLike(inode, place)
    // Contents that the moving device has not seen were written in the folder's former place, or through another name.
    const isChanged = ops
      .writesTo(inode.ino)
      .some((write) => !ops.hasSeen(rescue.id, write) && ops.factsOf(write)?.reason !== 'refill')
    const left = isChanged && rescue.from !== undefined ? foldersFrom(tree, rescue.from) : []
    const file = tree.get(inode.ino)!
    if (file.nlink > 0) return void edits.link(file, place, isChanged ? [...left, ...foldersAbove(tree, file)] : [])
    const copy = this.#refilled.copiesOf(file).at(-1)
    if (copy) edits.adopt(file, copy)
    edits.copy(file, place, left)
  }

  #removedFrom(dir: number): Removed[] {
    this.#removed ??= this.#index()
    return this.#removed.get(dir) ?? []
  }

  #index(): Map<number, Removed[]> {
    const { tree, ops } = this.#scene
    const index = new Map<number, Removed[]>()
    for (const { ino, lost, id } of ops.discards) {
      const [inode, dir] = [tree.get(ino), tree.rows.resolve(lost.dir)]
      if (!inode) continue
      if (!index.has(dir)) index.set(dir, [])
      index.get(dir)!.push({ inode, name: lost.name, id })
    }
    return index
  }
}

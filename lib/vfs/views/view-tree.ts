/** The tree operations that views use: finding names and authors, cloning versions, and naming clones. */
import type { Clock, Time } from '../../clock.js'
import { fail } from '../../errors.js'
import type { Files } from '../../file/files.js'
import { MAX_NAME_BYTES } from '../../limits.js'
import type { Facts, Reason, Source } from '../../log/facts.js'
import type { FactualOp, UnlinkOp } from '../../log/ops.js'
import type { CausalEngine } from '../../order/causal/engine.js'
import type { Replica } from '../../replica/replica.js'
import { cloneUnlinked } from '../../tree/clone.js'
import { COMPANIONS, withSuffix, type Suffix } from '../../tree/companions.js'
import { conflictName, isConflictName } from '../../tree/conflict-name.js'
import { isSameContent, isUnchanged, markContent, type ContentMark } from '../../tree/content-mark.js'
import { authorOf, NEVER_LINKED, S_IFREG, type Inode } from '../../tree/inode.js'
import { foldersAbove, foldersFrom, permissionsOf } from '../../tree/inode-permissions.js'
import type { Content } from '../../tree/merge/state.js'
import { closedBy, closedByFolders } from '../../tree/permissions.js'
import type { Extent } from '../../tree/rows.js'
import { describe, sizeOf, slice } from '../../tree/seen-file.js'
import type { Outcome } from '../../tree/tree.js'
import { TreeWriter } from '../../tree/writer/tree-writer.js'
import type { Posix } from '../posix.js'
import { NodeNumbers } from './node-numbers.js'
import { RecordedPairs } from './recorded-pairs.js'

/** A name in a directory. */
export interface Place {
  dir: number
  name: Buffer
}

/**
 * The state of an inode at one moment. Use it before later entries become final, because only undo records keep its
 * chunks. If `extents` is missing, they are looked up on demand.
 */
export interface Snapshot extends ContentMark {
  isOwn: boolean
  mtime: Time
  extents?: Extent[] | undefined
}

export interface ViewTreeHost {
  readonly device: { readonly publicKey: Buffer }
  readonly clock: Clock
  readonly files: Files
  readonly replica: Replica
  readonly posix: Pick<Posix, 'watchers' | 'forget' | 'introduce'>
}

export class ViewTree {
  readonly nodes = new NodeNumbers()
  readonly pairs: RecordedPairs
  readonly #keys = new WeakMap<Place, { dir: number; keys: Partial<Record<Suffix, Buffer>> }>()
  readonly #host: ViewTreeHost
  readonly #engine: CausalEngine

  constructor(host: ViewTreeHost, engine: CausalEngine) {
    this.#host = host
    this.#engine = engine
    this.pairs = new RecordedPairs(host.replica, this)
  }

  /** Returns the regular file with this name in the tree, if there is one. */
  fileAt(place: Place, suffix: Suffix = ''): Inode | undefined {
    const { tree } = this.#host.replica
    const parent = tree.get(place.dir)
    const ino = parent ? tree.rows.dentry(parent.ino, this.#keyOf(parent.ino, place, suffix)) : 0
    const inode = ino === 0 ? undefined : tree.get(ino)
    return inode?.isFile ? inode : undefined
  }

  /** Every lock of a database looks up the same few names, and hashing them would be most of its cost. */
  #keyOf(dir: number, place: Place, suffix: Suffix): Buffer {
    let known = this.#keys.get(place)
    if (known?.dir !== dir) this.#keys.set(place, (known = { dir, keys: {} }))
    return (known.keys[suffix] ??= Buffer.from(this.#host.replica.tree.keyOf(dir, withSuffix(place.name, suffix))!))
  }

  /** Returns one of the names of an inode. */
  placeOf(inode: Inode): Place | undefined {
    const { tree } = this.#host.replica
    const found = inode.nlink > 0 ? tree.rows.findName(inode.parent, inode.ino) : undefined
    return found && { dir: found.parent, name: tree.openName(found.key, found.name) }
  }

  /** The device that wrote the content last. */
  authorOf(inode: Inode): Buffer {
    return this.#host.replica.log.deviceOf(authorOf(inode))
  }

  isOwn(inode: Inode): boolean {
    return this.authorOf(inode).equals(this.#host.device.publicKey)
  }

  /** Whether two ops were made without knowledge of each other. */
  areConcurrent(a: number, b: number): boolean {
    return !this.#hadSeen(a, b) && !this.#hadSeen(b, a)
  }

  /** Whether the device that made `op` knew of `other`. */
  #hadSeen(op: number, other: number): boolean {
    const { timeline } = this.#engine
    const entry = timeline.findOp(op)
    // An op without an entry is final, or in the open batch.
    return !entry || timeline.view(entry.inc, this.#engine.contextAt(entry.inc, entry.seq)).sees(other)
  }

  /** The content that the tree has, without unflushed writes. */
  snapshot(inode: Inode, withExtents = false): Snapshot {
    this.#host.files.appends?.submit()
    const { mtime, mtimeNs } = inode.stored
    const extents = withExtents ? this.#host.replica.tree.rows.allExtents(inode.ino) : undefined
    return {
      ...markContent(inode),
      isOwn: this.isOwn(inode),
      mtime: { sec: mtime, nsec: mtimeNs },
      extents,
    }
  }

  /** Whether the inode of a snapshot has other content now. */
  hasChanged(snapshot: Snapshot): boolean {
    const { inode, size } = snapshot
    if (isUnchanged(snapshot)) return false
    const now = { size: inode.stored.size, extents: this.#host.replica.tree.rows.allExtents(inode.ino) }
    return !isSameContent({ size, extents: this.#extentsOf(snapshot) }, now)
  }

  #extentsOf(snapshot: Snapshot): Extent[] {
    const { applier, tree } = this.#host.replica
    const { inode, version } = snapshot
    if (snapshot.extents) return snapshot.extents
    const [holder] = inode.version === version ? [inode] : this.copiesOf(snapshot)
    const earlier = holder ? undefined : applier.versionOf(inode, version)?.extents
    return (snapshot.extents = earlier ?? tree.rows.allExtents((holder ?? inode).ino))
  }

  /** Makes an inode without a name, known to this device alone, that shares the chunks of a snapshot. */
  clone(snapshot: Snapshot): Inode {
    const { inode, size, mtime } = snapshot
    return cloneUnlinked(this.#host.replica, inode, { size, mtime, extents: slice(this.#extentsOf(snapshot), 0, size) })
  }

  /** Transfers the handles, unflushed writes and node number of one inode to another. */
  move(from: Inode, to: Inode, isLasting = false): void {
    const {
      files,
      replica: { tree },
    } = this.#host
    files.renumbered(from.ino, to)
    this.nodes.swap(from.ino, to.ino, isLasting)
    for (const { ino } of [from, to]) tree.rows.contentChanges(ino)
  }

  /** Makes this device the last writer of a file, without changing it. */
  takeOver(inode: Inode): void {
    const { size, mtime } = this.snapshot(inode, false)
    const { ino, version: base } = inode
    const ctime = { sec: inode.ctime, nsec: inode.ctimeNs }
    // While the log is held, this op is queued ahead of the caller's own op.
    void this.#engine.submit({ type: 'content', ino, base, cut: Infinity, size, chunks: [], pieces: [], mtime, ctime })
  }

  /**
   * Call it before a clone gets a name in `dir`. Others may have closed or moved the file since it was cloned. Without
   * `dir`, its folder is gone, and may have been its only protection.
   */
  keepPrivate(clone: Inode, original: Inode | undefined, dir: number | undefined): void {
    const { replica, clock, posix } = this.#host
    const { tree } = replica
    const own = permissionsOf(tree, clone)
    let closed = dir === undefined ? 0o077 : 0
    if (original && dir !== undefined)
      closed =
        closedBy(own, permissionsOf(tree, original)) |
        closedByFolders(own, foldersAbove(tree, original), foldersFrom(tree, dir))
    if ((clone.mode & closed) === 0) return
    const submit = (op: FactualOp): Outcome => replica.applyLocal(op)
    const host = { tree, now: () => clock.now(), newIno: () => replica.journal.newIno(), submit }
    check(new TreeWriter(host, 'privacy').close(clone, closed))
    posix.watchers.tell(null, (watcher) => watcher.inodeChanged(clone.ino, -1, 0))
  }

  /**
   * A conflict name beside `place` that is free together with those of its companions. It is named after the writer of
   * `like`, or after this device for a clone.
   */
  freeHome({ dir, name }: Place, like: Inode, except?: Buffer): Place {
    const { tree, journal } = this.#host.replica
    const parent = tree.get(dir)!
    const author = tree.rows.author(like.flags & NEVER_LINKED ? journal.incarnation : authorOf(like))
    const isTaken = (stem: Buffer): boolean =>
      except?.equals(stem) === true ||
      (['', ...COMPANIONS] as const).some((suffix) => tree.lookup(parent, withSuffix(stem, suffix)) !== 0)
    return { dir, name: conflictName(name, author, like.mtime, isTaken, MAX_NAME_BYTES - '-journal'.length) }
  }

  /** Makes a clone known to other devices, under a free name. */
  introduce(clone: Inode, place: Place, facts?: Facts): Place {
    check(this.#host.posix.introduce(clone, place.dir, place.name, facts))
    return this.#changed(place)
  }

  /**
   * Makes a new file with this content and the attributes of `original`. Under a conflict name, it is listed as a copy. It
   * takes the place of the journal `source`, if that is given.
   */
  recreate(original: Inode, { size, extents }: Content, to: Place, source?: Source): void {
    const { mtime, mtimeNs } = original.stored
    const content = { size, mtime: { sec: mtime, nsec: mtimeNs }, extents: slice(extents, 0, size) }
    const clone = cloneUnlinked(this.#host.replica, original, content)
    this.keepPrivate(clone, original, to.dir)
    const staged = this.introduce(clone, this.freeHome(to, clone, to.name), {
      reason: 'journal',
      ...(source && { source }),
    })
    this.displace(clone, staged, to, isConflictName(to.name))
  }

  /** Records a journal for the database beside it. The op changes nothing. */
  recordPair({ ino, ctime, ctimeNs }: Inode): void {
    this.#merge({ type: 'setattr', ino, ctime: { sec: ctime, nsec: ctimeNs } })
  }

  /** Renames a file. A file that has the new name becomes a listed conflict copy, as in a merge. */
  displace(inode: Inode, from: Place, to: Place, isListed = false): void {
    if (to.name.length > MAX_NAME_BYTES) return
    this.#suspect(to)
    this.#merge({
      type: 'rename',
      parent: from.dir,
      name: from.name,
      ino: inode.ino,
      newParent: to.dir,
      newName: to.name,
      over: 0,
      exchange: false,
      time: this.#host.clock.now(),
      basis: isListed ? { isRevised: true, isCopy: true } : { isRevised: true },
    })
    this.#changed(from)
    this.#changed(to)
  }

  /**
   * Frees a name by turning its file into a conflict copy. A rename would not do: it wins against the concurrent
   * removal of a journal by its writer, and the finished journal would stay.
   */
  vacate(place: Place): void {
    const {
      clock,
      replica: { journal },
    } = this.#host
    const [ino, time] = [journal.newIno(), clock.now()]
    this.#suspect(place)
    this.#merge({
      type: 'create',
      parent: place.dir,
      name: place.name,
      ino,
      mode: S_IFREG | 0o600,
      uid: 0,
      gid: 0,
      rdev: 0,
      time,
    })
    this.#merge({ type: 'unlink', parent: place.dir, name: place.name, ino, dir: false, time })
    this.#changed(place)
  }

  /** Restores the name of a conflict copy that lost it because it equals its original. */
  nameAgain(inode: Inode): void {
    const {
      clock,
      replica: { tree },
    } = this.#host
    const place = tree.lostName(inode)
    if (!place) return
    this.#merge({ type: 'link', ino: inode.ino, parent: place.dir, name: place.name, time: clock.now() }, 'recovery')
    this.#changed(place)
  }

  /**
   * The conflict copies that a merge has made of the content in a snapshot. The version alone does not identify it: two logs
   * can end with the same append, and have different lines before it.
   */
  copiesOf({ inode, version, size }: ContentMark): Inode[] {
    const { tree } = this.#host.replica
    const copies = [...(tree.rows.conflictsOf(inode.ino) ?? [])].flatMap((ino) => tree.get(ino) ?? [])
    return copies.filter((copy) => copy.version === version && version !== 0 && copy.nlink > 0 && sizeOf(copy) === size)
  }

  /** Removes a file whose content this device keeps in another one. */
  remove(inode: Inode): void {
    const { clock, files, replica } = this.#host
    const place = inode.nlink === 1 && !files.find(inode.ino) ? this.placeOf(inode) : undefined
    if (!place) return
    const op: UnlinkOp = {
      type: 'unlink',
      parent: place.dir,
      name: place.name,
      ino: inode.ino,
      dir: false,
      time: clock.now(),
    }
    // If a concurrent write turns this version into a conflict copy, the basis shows that the copy is superseded.
    op.basis = { file: describe(replica.tree.rows, inode, 0) }
    // A block may still reorder entries and put another version into the file.
    this.#merge(replica.applier.order.to.isReordered ? { ...op, version: inode.version } : op)
    this.#changed(place)
  }

  /** The file is about to lose its name to another, which may part it from its journal or database. */
  #suspect(place: Place): void {
    const file = this.fileAt(place)
    if (file) this.#host.replica.tree.rows.pairs.suspect(file)
  }

  /** Notifies the mounts that a name has changed. */
  #changed(place: Place): Place {
    this.#host.posix.watchers.tell(null, (w) => w.entryChanged(place.dir, place.name))
    this.#host.posix.watchers.events.rebound(place.dir, place.name)
    return place
  }

  /**
   * Applies an op here by the rules that other devices will use for it. Its basis keeps nothing: the op is neither a
   * save nor the resolution of a conflict, and must not bring back files that other devices remove concurrently.
   */
  #merge(op: FactualOp, reason: Reason = 'journal'): void {
    const { replica } = this.#host
    op.facts = { reason }
    // Recovery from the redo file would apply it as a new op and find its name taken, so it must go into a commit.
    replica.journal.touched()
    check(this.#engine.submitMerged(op))
  }
}

function check(outcome: Outcome | Promise<Outcome>): void {
  if (typeof outcome !== 'string') throw new Error('invariant: a view changes the tree while the log is held')
  if (outcome !== '')
    throw fail(outcome, 'cannot save the open version of the file alongside the version from another device')
}

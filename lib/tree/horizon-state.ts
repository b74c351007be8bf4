/**
 * Shows the merge rules the tree and the order as they would be if everything before the op's horizon were final and
 * freed. Devices free these things at different times, and this is the only place that has to know:
 *
 * - ops with their views and undo records;
 * - the runs of appends;
 * - removed inodes, with their conflict rows.
 *
 * A question about the horizon makes an entry depend on unrelated late entries (order/causal/horizon.ts). Methods
 * therefore avoid it if the answer is the same for every horizon. Ops of releases up to 1.0 have no horizon, and see all
 * that this device still has.
 */
import { isDeepStrictEqual } from 'node:util'
import type { Time } from '../clock.js'
import {
  INO_HIGH,
  type ChunkRef,
  type ContentOp,
  type CreateOp,
  type FactualOp,
  type Op,
  type Rules,
  type SetAttrOp,
  type XattrOp,
} from '../log/ops.js'
import type { SeenPermissions } from '../log/rules.js'
import type { Port } from '../util/port.js'
import { earlierAttributes } from './earlier-attributes.js'
import { earlierVersion, type EarlierVersion } from './earlier-version.js'
import { permissionsOf, setMode } from './inode-permissions.js'
import { NEVER_LINKED, ROOT_INO, type Inode } from './inode.js'
import { LAST, type MergeOrder, type Position } from './merge-order.js'
import { seenPermissions } from './merge/permission-changes.js'
import type {
  Attributes,
  Choice,
  Conflict,
  Entry,
  Extent,
  MergeState,
  Place,
  Replacement,
  Run,
  View,
  Wanted,
} from './merge/state.js'
import type { Permissions } from './permissions.js'
import { concatenated, unpacked, unsettledRepacks } from './repack.js'
import type { Rows, Place as SealedPlace } from './rows.js'
import { digestOf } from './extent-digest.js'
import { extentsOf, hasSameContent, rootOf } from './seen-file.js'
import { changed, type Outcome, type Tree, type TreeSealer } from './tree.js'
import type { Named } from './undo-record.js'
import { USE } from './uses.js'

export class HorizonState implements MergeState {
  readonly #tree: Tree
  readonly #rows: Rows
  readonly #sealer: TreeSealer
  readonly #order: Port<MergeOrder>
  /** The op that is being applied. */
  #id = 0
  #op: FactualOp | undefined
  #subject = 0
  #rules: Rules | undefined
  #position = LAST
  /** An op looks up the same name several times. */
  #lastKey: { dir: number; name: Buffer; key: Buffer } | undefined

  constructor(tree: Tree, sealer: TreeSealer, order: Port<MergeOrder>) {
    this.#tree = tree
    this.#rows = tree.rows
    this.#sealer = sealer
    this.#order = order
  }

  /** Call it before the rules get an op. */
  begin(op: FactualOp, id: number, position: Position): void {
    this.#id = id
    this.#op = op
    this.#subject = op.ino
    this.#rules = op.rules
    this.#position = position
    this.#lastKey = undefined
  }

  get isMerge4(): boolean {
    return this.#rules?.isMerge4 === true
  }

  #hides(op: number): boolean {
    return this.#rules !== undefined && op !== this.#id && this.#position.sees(op) && this.#position.isBeforeHorizon(op)
  }

  // --- earlier ops ----------------------------------------------------------

  get isReordered(): boolean {
    return this.#order.to.isReordered
  }

  isBeforeHorizon(op: number): boolean {
    return this.#rules ? this.#hides(op) : this.#order.to.unsettled.isFinal(op)
  }

  opOf(id: number): Op | undefined {
    const order = this.#order.to
    if (!this.#rules) return order.unsettled.opOf(id)
    if (id === this.#id) return this.#op
    return order.compare(id, this.#id) > 0 || this.#hides(id)
      ? undefined
      : (order.unsettled.opOf(id) ?? order.openOp(id))
  }

  rulesOf(id: number): Rules | undefined {
    const op = this.opOf(id)
    return op && 'rules' in op ? op.rules : undefined
  }

  viewOf(id: number): View | undefined {
    const { unsettled } = this.#order.to
    if (!this.#rules) return unsettled.viewOf(id)
    return this.opOf(id) ? (unsettled.viewOf(id) ?? this.#position) : undefined
  }

  originOf(id: number): number | undefined {
    return this.#hides(id) ? undefined : this.#order.to.originOf(id)
  }

  compare(a: number, b: number): number {
    const isOneLog = Math.floor(a / INO_HIGH) === Math.floor(b / INO_HIGH)
    return !isOneLog && this.#hides(a) && this.#hides(b) ? this.#compareIds(a, b) : this.#order.to.compare(a, b)
  }

  #compareIds(a: number, b: number): number {
    return Buffer.compare(this.#tree.logIdOf(a), this.#tree.logIdOf(b)) || a - b
  }

  unseenReplacement(ino: number): Replacement | undefined {
    return this.#order.to.unsettled
      .replacementsBefore(this.#noted(ino), this.#id)
      .find(({ since }) => !this.#position.sees(since))
  }

  unseenChoices(ino: number): Choice[] {
    return this.#order.to.unsettled.choicesBefore(this.#noted(ino), this.#id)
  }

  unseenNameChanges(ino: number): number[] {
    return ino === 0 ? [] : this.#order.to.unsettled.nameChangesBefore(this.#noted(ino), this.#id)
  }

  unseenPlacements(ino: number): number[] {
    return this.#order.to.unsettled.placementsBefore(this.#noted(ino), this.#id)
  }

  unseenSuccessions(ino: number): number[] {
    return this.#order.to.unsettled.successionsBefore(this.#noted(ino), this.#id)
  }

  unseenReliances(dir: number): number[] {
    return this.#order.to.unsettled.reliancesBefore(this.#noted(dir), this.#id)
  }

  predecessorOf(ino: number): number {
    const successions = this.#order.to.unsettled.namings.successionsBy(this.#noted(ino), this.#id)
    // A new op has seen everything, so all of that is before its horizon. It must search once a late entry lowers this.
    if (!successions) this.#rows.recorder?.uses.add(USE.beforeHorizon, 0)
    const succession = this.#known(successions ?? []).at(0)
    return succession === undefined ? 0 : this.rulesOf(succession)!.predecessor!.ino
  }

  hasUnseenRepeat(id: number): boolean {
    const origin = this.originOf(id)
    return origin !== undefined && this.#order.to.unsettled.repeatsBefore(origin, id).length > 0
  }

  namingsOf(ino: number): number[] {
    return this.#known(this.#order.to.unsettled.namings.of(this.#noted(ino), this.#id))
  }

  namingsIn(dir: number): number[] {
    // Those ops only read the directory.
    this.#rows.recorder?.uses.write(dir)
    return this.#known(this.#order.to.unsettled.namings.in(dir, this.#id))
  }

  attributeChangesOf(ino: number): number[] {
    return this.#known(this.#order.to.unsettled.namings.attributeChangesOf(this.#noted(ino), this.#id))
  }

  #known(ids: number[]): number[] {
    return ids.filter((id) => !this.#hides(id))
  }

  author(log: number): string {
    return this.#rows.author(log)
  }

  // --- inodes ---------------------------------------------------------------

  get(ino: number): Inode | undefined {
    const inode = this.#rows.get(ino)
    return inode && this.#exists(inode) ? inode : undefined
  }

  linked(ino: number): Inode | undefined {
    const inode = this.#rows.get(ino)
    return inode && inode.nlink > 0 ? inode : undefined
  }

  /** For a question about an inode that does not load it. */
  #noted(ino: number): number {
    this.#rows.recorder?.uses.read(ino)
    return ino
  }

  #exists({ ino, nlink }: Inode): boolean {
    if (nlink > 0 || !this.#rules) return true
    const removal = this.#rows.orphan(ino)?.op ?? 0
    return (ino === this.#subject && removal === this.#rules.revives) || !this.#hides(removal)
  }

  resolve(ino: number): number {
    return this.#rows.resolve(ino)
  }

  graveOf(inode: Inode): Place | undefined {
    const grave = this.#rows.orphan(inode.ino)
    return grave && grave.name.length > 0 ? this.#opened(grave) : grave
  }

  isWithin(dir: Inode, top: Inode): boolean {
    for (let at: Inode | undefined = dir; at && this.#exists(at); at = this.#rows.get(at.parent)) {
      if (at === top) return true
      if (at.ino === ROOT_INO) break
    }
    return false
  }

  add(ino: number, { sec, nsec }: Time): Inode {
    this.#free(ino)
    const inode = this.#rows.add(ino)
    inode.atime = inode.stored.mtime = sec
    inode.atimeNs = inode.stored.mtimeNs = nsec
    return inode
  }

  fresh(op: CreateOp): Inode {
    this.#free(op.ino)
    return this.#tree.fresh(op)
  }

  /** Frees a removed inode whose number is needed. Other devices may have freed it long ago. */
  #free(ino: number): void {
    const inode = this.#rows.get(ino)
    if (!inode) return
    this.#rows.removeOrphan(inode.ino)
    this.#rows.remove(inode)
  }

  bury(inode: Inode, like: Inode | undefined): void {
    this.#rows.addOrphan(inode.ino, like && this.#rows.orphan(like.ino))
  }

  setAlias(ino: number, target: number): void {
    this.#free(ino)
    this.#rows.setAlias(ino, target)
  }

  aliasesOf(ino: number): number[] {
    return this.#rows.aliasesOf(ino).sort((a, b) => this.#compareIds(a, b))
  }

  redirect(alias: number, target: number): void {
    this.#rows.setAlias(alias, target)
  }

  touch(inode: Inode): void {
    this.#rows.touch(inode)
  }

  get keepsPrivate(): boolean {
    return this.#rules !== undefined
  }

  permissionsOf(inode: Inode): Permissions {
    return permissionsOf(this.#tree, inode)
  }

  hasOtherPermissions(ino: number, seen: SeenPermissions): boolean {
    this.#rows.recorder?.uses.write(ino)
    const inode = this.#rows.get(ino)
    return !!inode && !isDeepStrictEqual(seenPermissions(this.permissionsOf(inode)), seen) && this.#exists(inode)
  }

  setMode(inode: Inode, mode: number): void {
    setMode(this.#tree, inode, mode)
  }

  copyXattrs(from: Inode, to: Inode): void {
    const tree = this.#tree
    for (const name of tree.xattrNames(from)) tree.putXattr(to, name, tree.getXattr(from, name)!)
  }

  attributesBefore(ino: number, ops: number[]): Attributes | undefined {
    const records = ops.map((op) => this.#order.to.recordOf(op) ?? [])
    return earlierAttributes(this.#tree, this.#sealer, ino, records)
  }

  setAttributes(inode: Inode, { mode, uid, gid, xattrs = [] }: Attributes): void {
    const tree = this.#tree
    this.#rows.touch(inode)
    Object.assign(inode, { mode, uid, gid })
    for (const name of tree.xattrNames(inode)) this.#rows.setXattr(inode.ino, tree.xattrKey(inode, name), null)
    for (const [name, value] of xattrs) tree.putXattr(inode, name, value)
  }

  changeAttributes(op: SetAttrOp | XattrOp): void {
    this.#tree.applyNew(op, this.#id, () => 0)
  }

  conflictOf(ino: number): Conflict | undefined {
    const conflict = this.#rows.conflicts.get(this.#noted(ino))
    return conflict && this.get(ino) && conflict
  }

  setConflict(ino: number, to: Conflict | null): void {
    this.#rows.setConflict(ino, to)
  }

  conflictsOf(ino: number): Inode[] {
    const numbers = this.#rows.conflictsOf(ino)
    if (!numbers) return []
    const copies = [...numbers].flatMap((copy) => this.linked(copy) ?? [])
    return this.#rules ? copies.sort((a, b) => this.#compareIds(a.ino, b.ino)) : copies
  }

  everyCopyOf(ino: number): Inode[] {
    const numbers = [...(this.#rows.conflictsOf(ino) ?? [])]
    return numbers.sort((a, b) => this.#compareIds(a, b)).flatMap((copy) => this.get(copy) ?? [])
  }

  droppedCopiesOf(ino: number): Inode[] {
    const numbers = ino === 0 ? undefined : this.#rows.conflictsOf(ino)
    if (!numbers) return []
    return [...numbers]
      .filter(
        (copy) =>
          !this.linked(copy) &&
          (this.unseenNameChanges(copy).length > 0 || !this.#position.sees(this.#rows.get(copy)?.version ?? 0)),
      )
      .sort((a, b) => this.#compareIds(a, b))
      .flatMap((copy) => this.get(copy) ?? [])
  }

  // --- names ----------------------------------------------------------------

  #key(dir: Inode, name: Buffer): Buffer {
    const last = this.#lastKey
    if (last?.dir === dir.ino && last.name === name) return last.key
    const key = Buffer.from(this.#sealer.nameKey(this.#tree.globalId(dir), name))
    this.#lastKey = { dir: dir.ino, name, key }
    return key
  }

  #opened({ parent, key, name, op }: SealedPlace): Place {
    return { parent, name: this.#sealer.openName(key, name), op }
  }

  at(dir: Inode, name: Buffer): Named | undefined {
    return this.#rows.named(dir.ino, this.#key(dir, name))
  }

  placeOf(inode: Inode): Place | undefined {
    const place = inode.nlink > 0 ? this.#rows.findName(inode.parent, inode.ino) : undefined
    return place && this.#opened(place)
  }

  placesOf(inode: Inode): Place[] {
    return this.#rows.namesOf(inode).map((place) => this.#opened(place))
  }

  isEmptyDir(ino: number): boolean {
    return this.#rows.isEmptyDir(ino)
  }

  entriesOf(dir: Inode): Entry[] {
    this.#rows.recorder?.uses.write(dir.ino)
    const entries: Entry[] = []
    this.#tree.list(dir, 0, (name, ino) => entries.push({ name, ino, op: 0 }) > 0)
    return entries.map((entry) => ({ ...entry, op: this.at(dir, entry.name)!.op }))
  }

  name(inode: Inode, dir: Inode, name: Buffer, mark: number, time: Time): void {
    this.put(dir, name, inode.ino, mark, null)
    this.#rows.touch(inode)
    this.#rows.touchNames(dir, inode.isDir ? 1 : 0)
    inode.parent = dir.ino
    if (inode.nlink === 0) this.#rows.removeOrphan(inode.ino)
    inode.nlink = inode.isDir ? 2 : inode.nlink + 1
    inode.flags &= ~NEVER_LINKED
    changed(inode, time)
  }

  unname(dir: Inode, name: Buffer, inode: Inode, id: number, time: Time): void {
    this.take(dir, name)
    this.#rows.touchNames(dir, inode.isDir ? -1 : 0)
    this.#tree.dropName(inode, time, this.#tree.grave(dir.ino, this.#key(dir, name), name, id))
  }

  put(dir: Inode, name: Buffer, ino: number, mark: number, old?: null): void {
    const key = this.#key(dir, name)
    this.#rows.setDentry(dir.ino, key, this.#sealer.sealName(key, name), ino, mark, old)
  }

  take(dir: Inode, name: Buffer): void {
    this.#rows.removeDentry(dir.ino, this.#key(dir, name))
  }

  moved(inode: Inode, from: Inode, to: Inode, time: Time): void {
    this.#tree.moved(inode, from, to, time)
  }

  touchNames(dir: Inode, links: number): void {
    this.#rows.touchNames(dir, links)
  }

  stamp(dir: Inode, time: Time): void {
    this.#tree.stampDir(dir, time)
  }

  // --- contents -------------------------------------------------------------

  extents(inode: Inode, from = 0, to = Number.MAX_SAFE_INTEGER): Extent[] {
    return extentsOf(this.#rows, inode, from, to)
  }

  digestOf(extents: readonly Extent[]): Buffer {
    return digestOf(this.#rows, extents)
  }

  hasDigest(inode: Inode, extents: readonly Extent[], digest: Buffer): boolean {
    if (digestOf(this.#rows, extents).equals(digest)) return true
    // A conflict copy has taken over the extents of the file that the op names.
    const unseen = [...new Set([inode.ino, this.#subject])]
      .flatMap((ino) => unsettledRepacks(this.#rows, this.#order.to, ino, this.#id))
      .filter(({ op }) => !this.#position.sees(op))
    const seen = unseen.reduce((all, repack) => unpacked(all, repack.chunk, concatenated(repack.extents)), extents)
    return unseen.length > 0 && digestOf(this.#rows, seen).equals(digest)
  }

  hasSameContent(a: Inode, b: Inode, from: number): boolean {
    return hasSameContent(this.#tree, a, b, from)
  }

  runs(inode: Inode): Run[] {
    const runs = this.#rows.appended.of(inode.ino)
    return runs.slice(runs.findLastIndex(({ op }) => this.#hides(op)) + 1)
  }

  rootOf(inode: Inode): number {
    const first = this.#rows.appended.first(inode.ino)
    return (first && this.#hides(first.op) ? this.runs(inode)[0] : first)?.root ?? inode.version
  }

  /** A root that was not seen has only runs after the horizon. Hiding runs replaces a seen root by another seen one. */
  unseenRoot(inode: Inode): number | undefined {
    const root = rootOf(this.#rows, inode)
    return this.#position.sees(root) ? undefined : root
  }

  unseenAppends(inode: Inode): number[] {
    const unseen = this.#rows.appended.lastOps(inode.ino).filter((op) => !this.#position.sees(op))
    return unseen.sort((a, b) => this.compare(a, b))
  }

  /** If the first test finds a version that is hidden, the second one holds, too. */
  buildsOn(inode: Inode, version: number): boolean {
    if (rootOf(this.#rows, inode) === version || this.#rows.appended.has(inode.ino, version)) return true
    return this.unseenRoot(inode) === undefined && this.isBeforeHorizon(version)
  }

  rewind(inode: Inode, wanted: Wanted): EarlierVersion | undefined {
    const repacks = unsettledRepacks(this.#rows, this.#order.to, inode.ino, this.#id)
    return earlierVersion(this.#rows, { ...this.#order.to, repacks, hides: (op) => this.#hides(op) }, inode, wanted)
  }

  write(op: ContentOp, id: number, chunkNumber: (ref: ChunkRef) => number, isLoose?: boolean): Outcome {
    return this.#tree.content(op, id, chunkNumber, isLoose)
  }

  addExtent(inode: Inode, off: number, len: number, chunk: number, coff: number): void {
    this.#rows.addExtent(inode, off, len, chunk, coff)
  }

  dropExtents(inode: Inode, from: number): void {
    this.#rows.dropExtents(inode, from, Infinity)
  }

  setRun(inode: Inode, op: number, to: Omit<Run, 'op'> | null): void {
    this.#rows.appended.set(inode.ino, op, to)
  }

  copyRuns(from: Inode | EarlierVersion, to: Inode): void {
    const runs = 'allRuns' in from ? from.allRuns : this.#rows.appended.of(from.ino)
    for (const { op, ...run } of runs) this.setRun(to, op, run)
  }

  clearRuns(inode: Inode): void {
    this.#rows.appended.clear(inode.ino)
  }
}

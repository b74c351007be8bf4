/**
 * Decides what becomes of this device's versions of checkouts (docs/internals/merging.md, "Checkouts on different branches"). If
 * another device has switched to another branch, a version is either restored in the work tree, or listed beside it. It is
 * deleted otherwise. Invariant: a switch does not become final while its version is due, so a restart finds the same ops.
 */
import type { PeerStatus } from '../api.js'
import { slicer } from '../clock.js'
import { isDfsError } from '../errors.js'
import type { Tasks } from '../faults/tasks.js'
import { inodeBelow } from '../git/directories.js'
import { MAX_LINE_FILE_BYTES } from '../git/limits.js'
import { readText } from '../git/read-whole.js'
import { encodeZ32 } from '../keys/zbase32.js'
import { INO_HIGH, isFactual, type Op } from '../log/ops.js'
import type { Arrived } from '../order/engine.js'
import { tidyingOf, type MergeFollower } from '../replica/after-merge.js'
import { hasSeen, logOf, orderOf, type Order } from '../replica/concurrency.js'
import type { ChangeSet } from '../tree/changes.js'
import { isConflictName } from '../tree/conflict-name.js'
import { foldersFrom } from '../tree/inode-permissions.js'
import type { Inode } from '../tree/inode.js'
import { noteWrittenBy, versionNoteOf, versionNoteOp } from '../tree/whole-folders.js'
import type { Place } from '../tree/writer/tree-writer.js'
import { Alarm } from '../util/alarm.js'
import { Backoff } from '../util/backoff.js'
import { CheckoutRestore, savedContents, type LaterWork } from './checkout-files.js'
import { hiddenName, type CheckoutSaverHost } from './checkout-saver.js'
import { checkoutVersions, includesOp, isByDfs, switchBy, type CheckoutVersion } from './checkout-versions.js'
import { must } from './folder-copy.js'
import { placeOf, recentOp } from './version-edits.js'

const TASK = 'whole-folders'
const RETRY_MS = { first: 100, longest: 60_000 }
/** How long a device waits for the version of one that is connected. */
const RIVAL_WAIT_MS = 30_000
/** How long finality waits for contents or for space. */
const MAX_HOLD_MS = 600_000

export interface CheckoutJudgeHost extends CheckoutSaverHost {
  readonly tasks: Tasks
  readonly connection: { readonly network: { peers(): PeerStatus[] } | null }
}

/** A device that has switched to another branch. */
interface Rival {
  readonly device: Buffer
  readonly switchOp: number
  readonly version: CheckoutVersion | undefined
  /** It has saved a version, which somebody has deleted since. */
  readonly isDiscarded: boolean
}

export class CheckoutJudge implements MergeFollower {
  readonly #host: CheckoutJudgeHost
  readonly #order: Order | undefined
  /** By version, since when it has been due. */
  readonly #due = new Map<number, number>()
  /** Counts the merges that have made work. */
  #merges = 0
  readonly #alarm: Alarm
  readonly #backoff = new Backoff(RETRY_MS.first, RETRY_MS.longest)
  #running: Promise<void> | undefined

  constructor(host: CheckoutJudgeHost) {
    this.#host = host
    this.#order = orderOf(host.replica)
    this.#alarm = new Alarm(host.timers)
  }

  start(): void {
    this.#note(() => true)
  }

  received(_changes: ChangeSet, arrived: readonly Arrived[]): void {
    const isRelevant = ({ inc, first, ops }: Arrived, { switchOp }: CheckoutVersion): boolean =>
      ops.length > 0 &&
      (!hasSeen(this.#order!, inc * INO_HIGH + first, switchOp) || ops.some((op) => isFactual(op) && op.facts?.reason))
    this.#note((version) => arrived.some((entry) => isRelevant(entry, version)))
  }

  mayBeFinal(): boolean {
    const nowMs = this.#host.timers.nowMs()
    return !this.#mayWork || [...this.#due.values()].every((sinceMs) => nowMs - sinceMs > MAX_HOLD_MS)
  }

  async flush(): Promise<boolean> {
    await this.#running
    const isDue = this.#due.size > 0
    await this.#run()
    return isDue
  }

  async close(): Promise<void> {
    this.#alarm.close()
    this.#host.edits.close()
    if (!this.#host.replica.localLog.isHeld) await this.#running
  }

  get #mayWork(): boolean {
    const { tasks, edits } = this.#host
    return this.#order !== undefined && !edits.isClosed && tidyingOf(this.#host) !== 'never' && !tasks.isSuspended(TASK)
  }

  get #hasHidden(): boolean {
    const { tree, versions } = this.#host
    const isHidden = (one: Inode): boolean =>
      this.#isOwn(one.ino) && placeOf(tree, one).name.equals(hiddenName(tree, one))
    return this.#mayWork && versions.folders.some(isHidden)
  }

  #isOwn(ino: number): boolean {
    return this.#host.replica.log.deviceOf(logOf(ino)).equals(this.#host.device.publicKey)
  }

  /** A listed version needs no more care once all devices have had their say. */
  #ownVersions(): CheckoutVersion[] {
    return checkoutVersions(this.#host).filter(
      (version) => this.#isOwn(version.inode.ino) && !(this.#isListed(version) && this.#isOver(version)),
    )
  }

  #isListed({ inode }: CheckoutVersion): boolean {
    return isConflictName(placeOf(this.#host.tree, inode).name)
  }

  #isOver({ switchOp, note }: CheckoutVersion): boolean {
    return note.isChosen === true || this.#order!.timeline.isFinal(switchOp)
  }

  /** Whether the switch has become final before a decision was possible. The user then has to decide. */
  #isOverdue(version: CheckoutVersion): boolean {
    const { inode, note } = version
    const waitedMs = this.#host.timers.nowMs() - (this.#due.get(inode.ino) ?? Infinity)
    return this.#isOver(version) && !note.isChosen && !note.checkout.isRestored && waitedMs > MAX_HOLD_MS
  }

  /** This device's versions of checkouts that have been deleted. */
  #orphans(): Inode[] {
    const { tree, versions } = this.#host
    const alive = new Set(checkoutVersions(this.#host).map(({ inode }) => inode.ino))
    return versions.folders.filter((one) => {
      const switched = this.#isOwn(one.ino) && !alive.has(one.ino) && versionNoteOf(tree, one)?.checkout?.switched
      return switched && this.#order!.timeline.isFinal(logOf(one.ino) * INO_HIGH + switched)
    })
  }

  #note(isDue: (version: CheckoutVersion) => boolean): void {
    const { tasks, timers } = this.#host
    const versions = (this.#mayWork && tasks.run(TASK, () => this.#ownVersions())) || []
    for (const { inode } of versions.filter(isDue)) {
      this.#due.getOrInsert(inode.ino, timers.nowMs())
      this.#merges++
    }
    if (!this.#hasHidden && versions.length === 0) return
    this.#backoff.reset()
    if (this.#due.size > 0 || !this.#alarm.isSet) this.#alarm.after(this.#backoff.next(), () => void this.#run())
  }

  #run(): Promise<void> {
    return (this.#running ??= this.#host.tasks
      .track(TASK, () => this.#judgeAll())
      .catch(() => {})
      .then(() => {
        this.#running = undefined
        if (this.#mayWork && !this.#alarm.isSet && (this.#hasHidden || this.#ownVersions().length > 0))
          this.#alarm.after(this.#backoff.next(), () => void this.#run())
      }))
  }

  async #judgeAll(): Promise<void> {
    const versions = this.#mayWork ? this.#ownVersions() : []
    for (const ino of this.#due.keys()) if (!versions.some(({ inode }) => inode.ino === ino)) this.#due.delete(ino)
    if (!this.#mayWork || tidyingOf(this.#host) !== 'now') return
    for (const inode of this.#orphans()) await this.#delete({ inode }).catch(unlessRefused)
    for (const version of versions) {
      const merges = this.#merges
      try {
        if (this.#isOverdue(version)) this.#list(version)
        else if (this.#isOver(version)) await this.#delete(version)
        else if (!this.#due.has(version.inode.ino)) await this.#deleteIfUnrivalled(version)
        else if ((await this.#judge(version)) && merges === this.#merges) this.#due.delete(version.inode.ino)
      } catch (error) {
        unlessRefused(error)
      }
    }
  }

  /** Returns false if it is too early. */
  async #judge(version: CheckoutVersion): Promise<boolean> {
    const { connection, timers, replica, edits, tree, files } = this.#host
    const merges = this.#merges
    const rivals = await this.#rivalsOf(version)
    if (rivals.length === 0) {
      // The other device may have switched back.
      if (!version.note.checkout.isRestored) this.#hide(version)
      return true
    }
    if (rivals.some(({ isDiscarded }) => isDiscarded)) {
      if (!version.note.checkout.isRestored) this.#list(version)
      return true
    }
    const absent = rivals.filter((rival) => !rival.version).map(({ device }) => device)
    const peers = connection.network?.peers() ?? []
    const isComing = absent.some((key) => peers.some(({ device }) => device === encodeZ32(key)))
    if (isComing && timers.nowMs() - this.#due.get(version.inode.ino)! < RIVAL_WAIT_MS) return false
    // Until its version arrives, only the work tree has the files of a device that never comes back.
    if (absent.length > 0 || rivals.some((rival) => this.#losesTo(version, rival))) {
      this.#list(version)
      return true
    }
    const later = await this.#laterWork(version, rivals)
    const { note, inode } = version
    if (merges !== this.#merges) return false
    if (!note.checkout.isRestored || note.rival !== '') {
      const restored = { ...note, rival: '', checkout: { ...note.checkout, isRestored: true } }
      edits.apply(() => must(edits.writer.submit(versionNoteOp(inode.ino, replica.clock, restored))))
    }
    this.#hide(version)
    const steps = new CheckoutRestore({ tree, files, writer: edits.writer }, later).steps(inode, version)
    await edits.inSlices(steps, () => (later.catchUp(), merges === this.#merges))
    return true
  }

  /** A version that is in the work tree already stays there. Otherwise the later switch wins, as it does for `HEAD`. */
  #losesTo({ note, switchOp }: CheckoutVersion, rival: Rival): boolean {
    if (!rival.version) return false
    if (rival.version.note.isChosen) return true
    const [mine, theirs] = [note, rival.version.note].map(({ checkout }) => checkout.isRestored)
    return mine === theirs ? this.#order!.timeline.compareOps(switchOp, rival.switchOp) < 0 : theirs
  }

  async #rivalsOf(version: CheckoutVersion): Promise<Rival[]> {
    const { tree, replica } = this.#host
    const { gitDir, switchOp, note } = version
    const [order, pause] = [this.#order!, slicer()]
    const last = new Map<number, { id: number; head: number }>()
    const savers = new Set<number>()
    for (const { inc, first, count } of [...order.timeline.tail]) {
      const start = inc * INO_HIGH + first
      if (count === 0 || this.#isOwn(start) || hasSeen(order, start, switchOp)) continue
      for (let id = start; id < start + count; id++) {
        const op = includesOp(tree, note, id) ? undefined : recentOp(replica, id)
        const found = op && switchBy(tree, op)
        if (found?.gitDir === gitDir.ino) last.set(inc, { id, head: found.head })
        if (op && noteWrittenBy(op)?.checkout?.gitDir === note.checkout.gitDir) savers.add(inc)
      }
      await pause()
    }
    const state = inodeBelow(tree, version.inode, '.git')
    const own = await this.#branchOf(state && inodeBelow(tree, state, 'HEAD'), state)
    const rivals: Rival[] = []
    for (const [inc, { id, head }] of last) {
      const theirs = checkoutVersions(this.#host).find(
        (one) =>
          one.gitDir.ino === gitDir.ino &&
          logOf(one.switchOp) === inc &&
          !includesOp(tree, one.note, switchOp) &&
          !includesOp(tree, note, one.switchOp),
      )
      const saved = theirs && inodeBelow(tree, theirs.inode, '.git')
      const other = await this.#branchOf(
        saved ? inodeBelow(tree, saved, 'HEAD') : tree.get(head),
        saved ?? (own.isRebasing ? undefined : gitDir),
      )
      if (other.branch !== own.branch)
        rivals.push({
          device: replica.log.deviceOf(inc),
          switchOp: theirs?.switchOp ?? id,
          version: theirs,
          isDiscarded: !theirs && savers.has(inc),
        })
    }
    return rivals
  }

  /** The branch is empty for a detached `HEAD`. During a rebase, it is the one that is being rebased. Throws EIO. */
  async #branchOf(head: Inode | undefined, state: Inode | undefined): Promise<{ branch: string; isRebasing: boolean }> {
    const { tree, reader } = this.#host
    const line = async (file: Inode | undefined): Promise<string> =>
      (await readText(reader, file, MAX_LINE_FILE_BYTES)).trim()
    const text = await line(head)
    if (text.startsWith('ref: ')) return { branch: text.slice('ref: '.length), isRebasing: false }
    const name =
      state && (inodeBelow(tree, state, 'rebase-merge/head-name') ?? inodeBelow(tree, state, 'rebase-apply/head-name'))
    const branch = await line(name)
    return { branch: branch.startsWith('refs/') ? branch : '', isRebasing: name !== undefined }
  }

  /** The changes that are in no version. */
  async #laterWork(version: CheckoutVersion, rivals: readonly Rival[]): Promise<LaterWork & { catchUp(): void }> {
    const { tree, replica } = this.#host
    const { journal, engine } = replica
    const [names, inos, pause] = [new Set<string>(), new Set<number>(), slicer()]
    const keyOf = ({ parent, name }: Place): string => `${tree.rows.resolve(parent)}/${name.toString('latin1')}`
    const versions = [version, ...rivals.flatMap((rival) => rival.version ?? [])]
    const isSaved = (id: number): boolean => versions.some((one) => includesOp(tree, one.note, id))
    const note = (op: Op): void => {
      if ('parent' in op) names.add(keyOf(op))
      if (op.type === 'rename') names.add(keyOf({ parent: op.newParent, name: op.newName }))
      if ('ino' in op) inos.add(op.ino)
    }
    const next = new Map<number, number>()
    /** Returns false if there is more to read. */
    const read = (inc: number, limit: number): boolean => {
      const end = inc === journal.incarnation ? journal.nextOpCounter : engine.nextOp(inc)
      const from = next.get(inc) ?? this.#order!.timeline.first(inc)?.first ?? engine.nextOp(inc)
      next.set(inc, Math.min(end, from + limit))
      for (let id = inc * INO_HIGH + from; id < inc * INO_HIGH + next.get(inc)!; id++) {
        const op = isSaved(id) ? undefined : recentOp(replica, id)
        if (op && !isByDfs(op)) note(op)
      }
      return next.get(inc) === end
    }
    const hasCopy = await savedContents(
      tree,
      versions.map(({ inode }) => inode),
    )
    const isUnsaved = (file: Inode): boolean => {
      const op = file.version === 0 ? undefined : recentOp(replica, file.version)
      return op !== undefined && !isByDfs(op) && !hasCopy(file)
    }
    const logs = (): number[] => [journal.incarnation, ...this.#order!.timeline.incarnations()]
    for (const inc of logs()) while (!read(inc, 256)) await pause()
    return {
      hasName: (place) => names.has(keyOf(place)),
      hasFile: (ino) => inos.has(ino),
      isUnsaved,
      catchUp: () => logs().forEach((inc) => read(inc, Infinity)),
    }
  }

  #list(version: CheckoutVersion): void {
    const { tree, edits, replica } = this.#host
    if (this.#isListed(version)) return
    const to = edits.writer.conflictPlace(placeOf(tree, version.top), replica.deviceName, version.note.savedMs / 1000)
    this.#move(version, to)
  }

  #hide(version: CheckoutVersion): void {
    const { tree } = this.#host
    if (this.#isListed(version))
      this.#move(version, { parent: version.inode.parent, name: hiddenName(tree, version.inode) })
  }

  #move({ inode }: CheckoutVersion, to: Place): void {
    const { tree, edits } = this.#host
    edits.apply(() => must(edits.writer.move(inode.ino, placeOf(tree, inode), to, foldersFrom(tree, inode.parent))))
  }

  /** The device whose change has caused the version cannot switch concurrently once it has seen this device's switch. */
  async #deleteIfUnrivalled(version: CheckoutVersion): Promise<void> {
    const { engine, log } = this.#host.replica
    const { note, switchOp } = version
    const own = logOf(switchOp)
    const hasSeenSwitch = (inc: number): boolean => {
      const unseen = this.#order!.timeline.find(own, (engine.seen(inc)?.get(own) ?? 0) + 1)
      return (engine.seen(inc)?.has(own) ?? false) && (unseen?.first ?? engine.nextOp(own)) > switchOp % INO_HIGH
    }
    const logs = [...engine.has().keys()].filter((inc) => log.deviceOf(inc).toString('hex') === note.rival)
    if (!note.checkout.isRestored && !this.#isListed(version) && logs.some(hasSeenSwitch)) await this.#delete(version)
  }

  /** Deletes a version only if it is hidden. */
  async #delete({ inode }: Pick<CheckoutVersion, 'inode'>): Promise<void> {
    const { tree, edits } = this.#host
    const place = placeOf(tree, inode)
    if (place.name.equals(hiddenName(tree, inode))) await edits.remove(place, 'superseded-copy')
  }
}

/** Contents or space may be missing. The work is repeated later. */
function unlessRefused(error: unknown): void {
  if (!isDfsError(error)) throw error
}

/**
 * Decides what becomes of this device's versions of checkouts (docs/internals/units.md, "Checkouts on different branches"). If
 * another device has switched to another branch, a version is either restored in the work tree, or listed beside it. It is
 * deleted otherwise. Invariant: a switch does not become final while its version is due, so a restart finds the same ops.
 */
import { isDeepStrictEqual } from 'node:util'
import type { PeerStatus } from '../api.js'
import { isDfsError } from '../errors.js'
import type { Tasks } from '../faults/tasks.js'
import { inodeBelow } from '../git/directories.js'
import { encodeZ32 } from '../keys/zbase32.js'
import { INO_HIGH, isFactual } from '../log/ops.js'
import type { Arrived } from '../order/engine.js'
import { tidyingOf, type MergeFollower } from '../replica/after-merge.js'
import { hasSeen, logOf, orderOf, type Order } from '../replica/concurrency.js'
import type { ChangeSet } from '../tree/changes.js'
import { isConflictName } from '../tree/conflict-name.js'
import { foldersFrom } from '../tree/inode-permissions.js'
import type { Inode } from '../tree/inode.js'
import { versionNoteOf, versionNoteOp } from '../tree/whole-folders.js'
import type { Place } from '../tree/writer/tree-writer.js'
import { Alarm } from '../util/alarm.js'
import { Backoff } from '../util/backoff.js'
import { CheckoutRestore, savedUnits } from './checkout-files.js'
import { mixturesFor, removeMixtures } from './checkout-mixtures.js'
import { concurrentVersions, mayGetRival, rivalsOf, type Rival } from './checkout-rivals.js'
import { hiddenName, type CheckoutSaverHost } from './checkout-saver.js'
import { checkoutVersions, isOwnOp, type CheckoutVersion } from './checkout-versions.js'
import { must } from './folder-copy.js'
import { unsavedWork } from './unsaved-work.js'
import { placeForCopies, placeOf } from './version-edits.js'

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

  /** Whether a merge may just have mixed the checkout of a git directory. */
  isDue(gitDir: number): boolean {
    return this.#mayWork && this.#ownVersions().some((one) => one.gitDir.ino === gitDir && this.#due.has(one.inode.ino))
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
      isOwnOp(this.#host, one.ino) && placeOf(tree, one).name.equals(hiddenName(tree, one))
    return this.#mayWork && versions.folders.some(isHidden)
  }

  /** A listed version needs no more care once all devices have had their say. */
  #ownVersions(): CheckoutVersion[] {
    return checkoutVersions(this.#host).filter(
      (version) => isOwnOp(this.#host, version.inode.ino) && !(this.#isListed(version) && this.#isOver(version)),
    )
  }

  #isListed({ inode }: CheckoutVersion): boolean {
    return isConflictName(placeOf(this.#host.tree, inode).name)
  }

  /** The version that a user has kept in the work tree still guards it against the work of a device that is away. */
  #isOver({ switchOp, note }: CheckoutVersion): boolean {
    return (note.isChosen === true && !note.checkout.isRestored) || this.#order!.timeline.isFinal(switchOp)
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
      const switched =
        isOwnOp(this.#host, one.ino) && !alive.has(one.ino) && versionNoteOf(tree, one)?.checkout?.switched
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
        const versions = this.#mayWork ? this.#ownVersions() : []
        // A version that has been deleted or listed must not hold finality back.
        for (const ino of this.#due.keys()) if (!versions.some(({ inode }) => inode.ino === ino)) this.#due.delete(ino)
        if (!this.#alarm.isSet && (this.#hasHidden || versions.length > 0))
          this.#alarm.after(this.#backoff.next(), () => void this.#run())
      }))
  }

  async #judgeAll(): Promise<void> {
    if (!this.#mayWork || tidyingOf(this.#host) !== 'now') return
    const versions = this.#ownVersions()
    for (const inode of this.#orphans()) await this.#delete({ inode }).catch(unlessRefused)
    for (const version of versions) {
      const merges = this.#merges
      try {
        if (this.#isOverdue(version)) this.#list(version)
        else if (this.#isOver(version)) await this.#end(version)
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
    const rivals = await rivalsOf(this.#host, version)
    if (rivals.length === 0) return true
    if (rivals.some(({ isDiscarded }) => isDiscarded)) {
      if (!version.note.checkout.isRestored) this.#list(version)
      return true
    }
    const absent = rivals.filter((rival) => !rival.version).map(({ device }) => device)
    if (absent.length === 0) await removeMixtures(this.#host, version)
    const peers = connection.network?.peers() ?? []
    const isComing = absent.some((key) => peers.some(({ device }) => device === encodeZ32(key)))
    if (isComing && timers.nowMs() - this.#due.get(version.inode.ino)! < RIVAL_WAIT_MS) return false
    if (rivals.some((rival) => this.#losesTo(version, rival))) {
      this.#list(version)
      return true
    }
    const versions = [version, ...rivals.flatMap((rival) => rival.version ?? [])]
    const mixtures = await mixturesFor(this.#host, version, absent)
    const later = await unsavedWork(this.#host, [...versions, ...mixtures], absent)
    const units = await savedUnits(
      this.#host,
      version.top,
      [...versions, ...mixtures].map((one) => one.inode),
    )
    const { note, inode } = version
    // A user may have resolved the conflict meanwhile.
    if (merges !== this.#merges || !isDeepStrictEqual(versionNoteOf(tree, inode), note)) return false
    const absentees = [...new Set([...(note.checkout.absentees ?? []), ...absent.map((key) => key.toString('hex'))])]
    const checkout = { ...note.checkout, isRestored: true, absentees }
    if (!isDeepStrictEqual(checkout, note.checkout))
      edits.apply(() => must(edits.writer.submit(versionNoteOp(inode.ino, replica.clock, { ...note, checkout }))))
    this.#hide(version)
    const steps = new CheckoutRestore({ tree, files, writer: edits.writer }, later, units).steps(inode, version)
    await edits.inSlices(steps, () => (later.catchUp(), merges === this.#merges))
    return true
  }

  /** A version that is in the work tree already stays there. Otherwise the device that has worked in it last wins. */
  #losesTo({ note, switchOp, gitDir }: CheckoutVersion, rival: Rival): boolean {
    const { tree, replica } = this.#host
    if (!rival.version || note.isChosen) return false
    if (rival.version.note.isChosen) return true
    // Reftables are a whole folder, whose version at the path decides about `HEAD`.
    const tables = note.checkout.branch === undefined ? undefined : inodeBelow(tree, gitDir, 'reftable')
    if (tables) return replica.log.deviceOf(logOf(tables.ino)).equals(rival.device)
    const [mine, theirs] = [note, rival.version.note].map(({ checkout }) => checkout.isRestored)
    if (mine !== theirs) return theirs
    const lead = note.checkout.changedMs - rival.version.note.checkout.changedMs
    return (lead || this.#order!.timeline.compareOps(switchOp, rival.version.switchOp)) < 0
  }

  #list(version: CheckoutVersion): void {
    const { tree, edits, replica } = this.#host
    if (this.#isListed(version)) return
    const to = edits.writer.conflictPlace(
      placeForCopies(tree, version.top),
      replica.deviceName,
      version.note.savedMs / 1000,
    )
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

  async #deleteIfUnrivalled(version: CheckoutVersion): Promise<void> {
    if (!version.note.checkout.isRestored && !mayGetRival(this.#host, version)) await this.#end(version)
  }

  /** A hidden version is the only copy of this device's files if another one has been restored over them. */
  async #end(version: CheckoutVersion): Promise<void> {
    const { isChosen, checkout } = version.note
    const isDisplaced = concurrentVersions(this.#host, version).some(({ note }) => note.checkout.isRestored)
    if (isDisplaced && !isChosen && !checkout.isRestored) this.#list(version)
    else await this.#delete(version)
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

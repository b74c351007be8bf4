/** Finds the devices that have switched a checkout to another branch than this one, without knowing of its switch. */
import { slicer } from '../clock.js'
import { inodeBelow } from '../git/directories.js'
import { MAX_LINE_FILE_BYTES } from '../git/limits.js'
import { readText } from '../git/read-whole.js'
import { headInStack } from '../git/reftables.js'
import { INO_HIGH, type XattrOp } from '../log/ops.js'
import { hasSeen, logOf, orderOf } from '../replica/concurrency.js'
import type { Inode } from '../tree/inode.js'
import { noteWrittenBy } from '../tree/whole-folders.js'
import type { CheckoutSaverHost } from './checkout-saver.js'
import { checkoutVersions, includesOp, isOwnOp, switchBy, type CheckoutVersion } from './checkout-versions.js'
import { recentOp } from './version-edits.js'

/** A device that has switched to another branch. */
export interface Rival {
  readonly device: Buffer
  readonly version: CheckoutVersion | undefined
  /** It has saved a version, which somebody has deleted since. */
  readonly isDiscarded: boolean
}

/** The versions of other devices that were saved without knowing of this switch, and that this version knows nothing of. */
export function concurrentVersions(
  host: CheckoutSaverHost,
  { gitDir, switchOp, note }: CheckoutVersion,
): CheckoutVersion[] {
  const { tree } = host
  return checkoutVersions(host).filter(
    (one) =>
      one.gitDir.ino === gitDir.ino &&
      one.note.includes !== undefined &&
      !isOwnOp(host, one.switchOp) &&
      !includesOp(tree, one.note, switchOp) &&
      !includesOp(tree, note, one.switchOp),
  )
}

/** Throws EIO. */
export async function rivalsOf(host: CheckoutSaverHost, version: CheckoutVersion): Promise<Rival[]> {
  const { tree, replica } = host
  const { gitDir, switchOp, note } = version
  const [order, pause] = [orderOf(replica)!, slicer()]
  /** By log, the file of its last switch. */
  const last = new Map<number, number>()
  const saved = new Set<number>()
  for (const { inc, first, count } of [...order.timeline.tail]) {
    const start = inc * INO_HIGH + first
    if (count === 0 || isOwnOp(host, start) || hasSeen(order, start, switchOp)) continue
    for (let id = start; id < start + count; id++) {
      const op = includesOp(tree, note, id) ? undefined : recentOp(replica, id)
      const found = op && switchBy(tree, op)
      if (found?.gitDir === gitDir.ino) last.set(inc, found.head)
      const checkout = op && noteWrittenBy(op)?.checkout
      if (checkout?.gitDir === note.checkout.gitDir && !checkout.isMixture) saved.add((op as XattrOp).ino)
      // Its device deletes a version that it has saved because of a third one, and saves another when it is needed.
      if (op && 'parent' in op && op.facts?.reason === 'superseded-copy') saved.delete(op.ino)
    }
    await pause()
  }
  const state = inodeBelow(tree, version.inode, '.git')
  const own = await branchOf(host, note.checkout.branch ?? (await headOfCopy(host, state)), state)
  const versions = concurrentVersions(host, version)
  // The op of a switch cannot be recognized once the folder of its reftables has gone.
  for (const one of versions) last.getOrInsert(logOf(one.switchOp), 0)
  const rivals: Rival[] = []
  for (const [inc, head] of last) {
    const theirs = versions.find((one) => logOf(one.switchOp) === inc)
    const copy = theirs && inodeBelow(tree, theirs.inode, '.git')
    const file = tree.get(head)
    const isInTables = note.checkout.branch !== undefined
    const ref = copy
      ? (theirs.note.checkout.branch ?? (await headOfCopy(host, copy)))
      : isInTables
        ? await headInStack(host, file)
        : await headIn(host, file)
    // Only this device can have removed a table of the other's stack, so it is one that both had.
    if (ref === undefined) continue
    const other = await branchOf(host, ref, copy ?? (own.isRebasing ? undefined : gitDir))
    if (other.branch !== own.branch)
      rivals.push({
        device: replica.log.deviceOf(inc),
        version: theirs,
        isDiscarded: !theirs && saved.values().some((ino) => logOf(ino) === inc),
      })
  }
  return rivals
}

/** `ref` is the one that `HEAD` names. During a rebase, the branch is the one that is being rebased. */
async function branchOf(
  host: CheckoutSaverHost,
  ref: string,
  state: Inode | undefined,
): Promise<{ branch: string; isRebasing: boolean }> {
  const { tree } = host
  if (ref !== '') return { branch: ref, isRebasing: false }
  const name =
    state && (inodeBelow(tree, state, 'rebase-merge/head-name') ?? inodeBelow(tree, state, 'rebase-apply/head-name'))
  const branch = await lineOf(host, name)
  return { branch: branch.startsWith('refs/') ? branch : '', isRebasing: name !== undefined }
}

function headOfCopy(host: CheckoutSaverHost, state: Inode | undefined): Promise<string> {
  return headIn(host, state && inodeBelow(host.tree, state, 'HEAD'))
}

/** Empty for a detached `HEAD`. */
async function headIn(host: CheckoutSaverHost, file: Inode | undefined): Promise<string> {
  return /^ref: (.+)/.exec(await lineOf(host, file))?.[1] ?? ''
}

async function lineOf({ reader }: CheckoutSaverHost, file: Inode | undefined): Promise<string> {
  return (await readText(reader, file, MAX_LINE_FILE_BYTES)).trim()
}

/** Whether another device may be in the middle of a switch: some of its changes are not in the version, and it may not know of this one's. */
export function mayGetRival(host: CheckoutSaverHost, { note, switchOp }: CheckoutVersion): boolean {
  const { tree, replica } = host
  const { engine, log } = replica
  const [{ timeline }, own] = [orderOf(replica)!, logOf(switchOp)]
  const hasSeenSwitch = (inc: number): boolean => {
    const unseen = timeline.find(own, (engine.seen(inc)?.get(own) ?? 0) + 1)
    return (engine.seen(inc)?.has(own) ?? false) && (unseen?.first ?? engine.nextOp(own)) > switchOp % INO_HIGH
  }
  const keyOf = (inc: number): string => log.deviceOf(inc).toString('hex')
  const logs = [...engine.has().keys()].filter((inc) => !isOwnOp(host, inc * INO_HIGH))
  const aware = new Set(logs.filter(hasSeenSwitch).map(keyOf))
  const hasUnsaved = (inc: number): boolean =>
    engine.nextOp(inc) > 0 && !includesOp(tree, note, inc * INO_HIGH + engine.nextOp(inc) - 1)
  return [note.rival, ...logs.filter(hasUnsaved).map(keyOf)].some((key) => !aware.has(key))
}

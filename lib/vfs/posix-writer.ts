/**
 * A `TreeWriter` for a drive that programs are using. Its ops pass the same checks as the calls of programs, and mounts and
 * watchers hear of each one.
 */
import type { Clock } from '../clock.js'
import type { Reason } from '../log/facts.js'
import type { FactualOp } from '../log/ops.js'
import type { Outcome, Tree } from '../tree/tree.js'
import { TreeWriter, type Eventual, type Place } from '../tree/writer/tree-writer.js'
import type { Posix } from './posix.js'

const RENAME_NOREPLACE = 1

export interface PosixWriterHost {
  tree: Tree
  posix: Posix
  clock: Clock
}

export function posixWriter(host: PosixWriterHost, reason: Reason): TreeWriter<Eventual> {
  const { tree, clock, posix } = host
  const submit = (op: FactualOp): Eventual => {
    const isShorter = op.type === 'content' && op.size < (tree.get(op.ino)?.size ?? 0)
    const finish = (result: Outcome | object): Outcome => {
      if (typeof result === 'string' && result !== '') return result
      announce(host, op, isShorter)
      return ''
    }
    const result = call(host, op)
    return result instanceof Promise ? result.then(finish) : finish(result)
  }
  return new TreeWriter({ tree, now: () => clock.now(), newIno: () => posix.newIno(), submit }, reason)
}

/** The calls that go by name are refused if the name has passed to another file. */
function call({ tree, posix }: PosixWriterHost, op: FactualOp): Outcome | object | Promise<Outcome | object> {
  const { facts } = op
  const inoAt = ({ parent, name }: Place): number => (tree.get(parent) ? tree.lookup(tree.get(parent)!, name) : 0)
  switch (op.type) {
    case 'content':
      return posix.content(op)
    case 'link':
      return posix.link(op.ino, op.parent, op.name, { facts })
    case 'unlink':
      return inoAt(op) === op.ino ? posix.unlink(op.parent, op.name, op.dir, facts) : 'ENOENT'
    case 'rename': {
      if (inoAt(op) !== op.ino) return 'ENOENT'
      const isExpected = inoAt({ parent: op.newParent, name: op.newName }) === op.over
      const flags = op.over !== 0 && isExpected ? 0 : RENAME_NOREPLACE
      return posix.rename(op.parent, op.name, op.newParent, op.newName, flags, undefined, { facts })
    }
    default:
      return posix.perform(op)
  }
}

function announce({ tree, posix: { watchers } }: PosixWriterHost, op: FactualOp, isShorter: boolean): void {
  const { events } = watchers
  const inode = tree.get(op.ino)
  const attributesChanged = (ino: number): void => watchers.tell(null, (watcher) => watcher.inodeChanged(ino, -1, 0))
  const entryChanged = (parent: number, name: Buffer, moved = 0): void => {
    watchers.tell(null, (watcher) => watcher.entryChanged(parent, name, moved))
    attributesChanged(parent)
  }
  if (op.type !== 'create' && op.type !== 'content') attributesChanged(op.ino)
  switch (op.type) {
    case 'create':
    case 'link':
      entryChanged(op.parent, op.name)
      return inode && events.created(op.parent, op.name, inode)
    case 'unlink':
      entryChanged(op.parent, op.name)
      return events.removed(op.parent, op.name, op.ino, op.dir)
    case 'rename':
      entryChanged(op.parent, op.name, inode?.isDir ? op.ino : 0)
      entryChanged(op.newParent, op.newName)
      if (op.over !== 0) attributesChanged(op.over)
      return events.moved(op.parent, op.name, op.newParent, op.newName, op.ino, op.over)
    case 'content':
      watchers.tell(null, (watcher) => watcher.inodeChanged(op.ino, 0, 0, isShorter))
      return op.facts?.isClosed ? events.written(op.ino) : undefined
    default:
      return events.changed('attributes', op.ino)
  }
}

/** Adds to the ops of this device what the merge rules for permissions need to know (docs/internals/formats.md, "Rules"). */
import type { Time } from '../clock.js'
import type { Succession } from '../log/facts.js'
import type { BasedOp, SetAttrOp, XattrOp } from '../log/ops.js'
import { MAX_ALIASES, MAX_COPIES, MAX_UNIONS, type Predecessor, type Rules, type Union } from '../log/rules.js'
import { RecentMap } from '../util/recent-map.js'
import { permissionsOf } from './inode-permissions.js'
import { ROOT_INO } from './inode.js'
import { isCopyNumber } from './merge/numbers.js'
import { seenPermissions } from './merge/permission-changes.js'
import { reusesTemporaryName, SAVE_GAP_SECONDS } from './save-recorder.js'
import type { Tree } from './tree.js'

const MAX_SUCCESSORS = 1024
const SEARCH_BY_ALL = 0o011

export class PermissionNotes {
  readonly #tree: Tree
  /** By the new file, which its editor may give its permissions only after its name. */
  readonly #successions = new RecentMap<number, Succession & { sec: number }>(MAX_SUCCESSORS)

  constructor(tree: Tree) {
    this.#tree = tree
  }

  /** For an op that changes a name or contents. */
  addTo(rules: Rules, op: BasedOp): void {
    const succession = op.facts?.succession
    if (succession && op.type !== 'content' && !reusesTemporaryName(succession)) {
      this.#successions.set(succession.ino, { ...succession, sec: op.time.sec })
      this.#addPredecessor(rules, succession.ino, op.time)
    }
    const unions = this.#tree.rows.hasAliases ? this.#unionsFrom(this.#folderOf(op)) : []
    if (unions.length > 0) rules.unions = unions
  }

  /** For a change of permissions. */
  rulesFor({ ino, ctime }: SetAttrOp | XattrOp): Rules {
    const { rows } = this.#tree
    const rules: Rules = { isMerge4: true }
    this.#addPredecessor(rules, ino, ctime)
    const copies = [...(rows.conflictsOf(ino) ?? [])].filter(isCopyNumber)
    if (copies.length > 0) rules.copies = copies.slice(-MAX_COPIES)
    return rules
  }

  /** Call it when the numbers of recent inodes are no longer valid. */
  forget(): void {
    this.#successions.clear()
  }

  #addPredecessor(rules: Rules, successor: number, now: Time): void {
    const succession = this.#successions.get(successor)
    const old = succession && now.sec - succession.sec <= SAVE_GAP_SECONDS && this.#tree.get(succession.predecessor)
    if (!old) return
    const seen = seenPermissions(permissionsOf(this.#tree, old))
    rules.predecessor = { ino: old.ino, successor, isSave: succession.isSave, seen } satisfies Predecessor
  }

  /** The folder into which an op puts something, or 0. */
  #folderOf(op: BasedOp): number {
    if (op.type === 'rename') return op.newParent
    if (op.type !== 'content') return op.type === 'unlink' ? 0 : op.parent
    const file = this.#tree.get(op.ino)
    return file?.nlink === 1 ? file.parent : 0
  }

  /** The united folders from `ino` upwards that keep somebody out. */
  #unionsFrom(ino: number): Union[] {
    const tree = this.#tree
    const unions: Union[] = []
    let dir = ino === 0 ? undefined : tree.get(ino)
    for (; dir && dir.ino !== ROOT_INO && dir.nlink > 0 && unions.length < MAX_UNIONS; dir = tree.get(dir.parent)) {
      const aliases = tree.rows.aliasesOf(dir.ino)
      const permissions = aliases.length > 0 ? permissionsOf(tree, dir) : undefined
      if (permissions && (permissions.acl || (dir.mode & SEARCH_BY_ALL) !== SEARCH_BY_ALL))
        unions.push({ ...permissions, numbers: [dir.ino, ...aliases].slice(0, MAX_ALIASES) })
    }
    return unions
  }
}

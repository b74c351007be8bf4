/** Keeps git from staging or committing a work tree between the merge that has mixed it, and the restoring of a version. */
import { fail } from '../errors.js'
import { BoundedMap } from '../util/bounded-map.js'
import { delay } from '../util/wait.js'
import type { CheckoutJudge } from './checkout-judge.js'
import { checkoutCopies, type CheckoutVersion } from './checkout-versions.js'
import { checkoutConflictOf, type FolderConflictsHost } from './folder-conflicts.js'
import type { SaveVersionHost } from './save-version-host.js'

/** For all commands together. It is longer than the wait for the version of a connected device. */
const WAIT_MS = 40_000
const POLL_MS = 20
const MAX_WAITS = 100

export class CheckoutGate {
  /** By the newest copy of a checkout, when git first had to wait for it. */
  readonly #sinceMs = new BoundedMap<number, number>(MAX_WAITS)

  constructor(
    private readonly host: FolderConflictsHost & SaveVersionHost,
    private readonly judge: Pick<CheckoutJudge, 'isDue'>,
  ) {}

  /** Await the result, if there is one, before git locks its index. It rejects with EBUSY if the work tree stays mixed. */
  beforeLock(gitDir: number): Promise<void> | undefined {
    return this.#isUnsettled(gitDir) ? this.#wait(gitDir) : undefined
  }

  async #wait(gitDir: number): Promise<void> {
    const { timers, edits } = this.host
    const key = Math.max(...this.#copiesOf(gitDir).map(({ inode }) => inode.ino))
    const sinceMs = this.#sinceMs.get(key) ?? timers.nowMs()
    this.#sinceMs.set(key, sinceMs)
    while (this.#isUnsettled(gitDir) && timers.nowMs() - sinceMs < WAIT_MS && !edits.isClosed)
      await delay(timers, POLL_MS)
    if (this.#isMixed(gitDir)) throw fail('EBUSY', 'the work tree is a mixture of two branches')
    if (!this.judge.isDue(gitDir)) this.#sinceMs.delete(key)
  }

  #isUnsettled(gitDir: number): boolean {
    return this.#copiesOf(gitDir).length > 0 && (this.judge.isDue(gitDir) || this.#isMixed(gitDir))
  }

  #isMixed(gitDir: number): boolean {
    const copies = this.#copiesOf(gitDir)
    return copies.length > 0 && checkoutConflictOf(this.host, copies)?.isMixed === true
  }

  #copiesOf(gitDir: number): CheckoutVersion[] {
    return checkoutCopies(this.host).filter((one) => one.gitDir.ino === gitDir)
  }
}

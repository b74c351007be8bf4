/**
 * Work that has to be done before any program learns that its call has succeeded.
 *
 * A caller that awaits a promise resumes in a microtask, which is queued after the one that runs this work. A mount
 * replies to most requests without a promise, so it calls `prepareReply` first.
 */
const due: (() => void)[] = []
const resolved = Promise.resolve()
let isQueued = false

/** `work` must report its own failure too, because an awaited call has no way to return it. */
export function beforeReply(work: () => void): void {
  due.push(work)
  if (isQueued) return
  isQueued = true
  void resolved.then(runQueued)
}

/** Throws what the work throws. */
export function prepareReply(): void {
  while (due.length > 0) due.shift()!()
}

function runQueued(): void {
  while (due.length > 0) {
    try {
      prepareReply()
    } catch {
      // See `beforeReply`.
    }
  }
  isQueued = false
}

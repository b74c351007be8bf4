/** The daemon's flags for V8. Most are no part of Node's interface, and Node refuses to start with one that it does not know. */
import { spawnSync } from 'node:child_process'
import { setFlagsFromString } from 'node:v8'

/** Node documents this one, so a systemd unit may have it: the unit outlives upgrades of Node. */
export const STABLE_HEAP_FLAG = '--max-semi-space-size=4'

/**
 * V8 collects late by default: a heap of 40 MB that lives took 117, and each thread up to 48 for new objects alone. With these the daemon takes a
 * quarter less memory, and no more time: bulk lies outside of the heap.
 *
 * The next two keep the hidden classes of objects that exist only while programs work, such as open files. V8 collects those
 * when the daemon is idle, and with them the optimized code of all writing: the next 5,000 files would take a third longer.
 *
 * With less inlining V8 compiles in two thirds of the time, which it takes from programs, and the code is as fast.
 */
export const HEAP_FLAGS: readonly string[] = [
  STABLE_HEAP_FLAG,
  '--heap-growing-percent=25',
  '--no-memory-reducer',
  '--retain-maps-for-n-gc=1000000',
  '--max-inlined-bytecode-size-cumulative=150',
]

/** Those with which this Node starts. */
export function knownFlags(flags: readonly string[]): readonly string[] {
  const starts = (some: readonly string[]) =>
    spawnSync(process.execPath, [...some, '--version'], { stdio: 'ignore' }).status === 0
  return starts(flags) ? flags : flags.filter((flag) => starts([flag]))
}

/** For a daemon that systemd has started with STABLE_HEAP_FLAG alone. */
export function setHeapFlags(): void {
  if (!process.execArgv.includes(STABLE_HEAP_FLAG)) return
  for (const flag of knownFlags(HEAP_FLAGS)) if (!process.execArgv.includes(flag)) setFlagsFromString(flag)
}

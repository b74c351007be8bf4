/** The daemon's V8 flags. Most are not part of Node's interface, and Node refuses to start with an unknown flag. */
import { spawnSync } from 'node:child_process'
import { setFlagsFromString } from 'node:v8'

/** Node documents this flag, so it is safe in a systemd unit, which outlives upgrades of Node. */
export const STABLE_HEAP_FLAG = '--max-semi-space-size=4'

/**
 * By default V8 collects garbage late: a live heap of 40 MB took 117 MB, and each thread took up to 48 MB for new
 * objects alone. With the first two flags the daemon uses a quarter less memory and no more time, since bulk data is
 * outside the heap.
 *
 * The next two keep the hidden classes of objects that exist only while programs are working, such as open files.
 * Otherwise V8 collects these classes when the daemon is idle, together with the optimized code of the write path, and
 * the next 5,000 files take a third longer.
 *
 * With less inlining, V8 compiles in two thirds of the time, which leaves more CPU to other programs, and the code is
 * just as fast.
 */
export const HEAP_FLAGS: readonly string[] = [
  STABLE_HEAP_FLAG,
  '--heap-growing-percent=25',
  '--no-memory-reducer',
  '--retain-maps-for-n-gc=1000000',
  '--max-inlined-bytecode-size-cumulative=150',
]

/** Returns the flags that this version of Node accepts. */
export function knownFlags(flags: readonly string[]): readonly string[] {
  const starts = (some: readonly string[]) =>
    spawnSync(process.execPath, [...some, '--version'], { stdio: 'ignore' }).status === 0
  return starts(flags) ? flags : flags.filter((flag) => starts([flag]))
}

/** Sets the remaining flags in a daemon that systemd has started with only STABLE_HEAP_FLAG. */
export function setHeapFlags(): void {
  if (!process.execArgv.includes(STABLE_HEAP_FLAG)) return
  for (const flag of knownFlags(HEAP_FLAGS)) if (!process.execArgv.includes(flag)) setFlagsFromString(flag)
}

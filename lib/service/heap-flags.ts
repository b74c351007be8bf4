/** The daemon's V8 flags. Most are not part of Node's interface, and Node refuses to start with an unknown flag. */
import { setFlagsFromString } from 'node:v8'
import { runProgramNow } from '../util/start-program.js'

/** Node documents this flag, so it is safe in a systemd unit, which outlives upgrades of Node. */
export const STABLE_HEAP_FLAG = '--max-semi-space-size=16'

/**
 * By default V8 lets the heap grow to up to four times its live size. The first two flags limit that. With 4 MiB for new
 * objects and 25% of growth, a busy daemon needs about 25 MiB less, but more CPU time for small files.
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
  '--heap-growing-percent=75',
  '--no-memory-reducer',
  '--retain-maps-for-n-gc=1000000',
  '--max-inlined-bytecode-size-cumulative=150',
]

/** Returns the flags that this version of Node accepts. */
export function knownFlags(flags: readonly string[]): readonly string[] {
  const starts = (some: readonly string[]) =>
    runProgramNow(process.execPath, [...some, '--version'], { stdio: 'ignore' }).status === 0
  return starts(flags) ? flags : flags.filter((flag) => starts([flag]))
}

/** Sets the remaining flags in a daemon that systemd has started with only STABLE_HEAP_FLAG. */
export function setHeapFlags(): void {
  // A unit that an older version has installed names another size.
  if (!process.execArgv.some((arg) => arg.startsWith(STABLE_HEAP_FLAG.replace(/\d+$/, '')))) return
  for (const flag of knownFlags(HEAP_FLAGS.slice(1))) if (!process.execArgv.includes(flag)) setFlagsFromString(flag)
}

/** V8 reads this size when it creates a heap, so threads that start from now on get less than the main thread. */
export function limitHeapsOfThreads(): void {
  if (process.execArgv.includes(STABLE_HEAP_FLAG)) setFlagsFromString('--max-semi-space-size=4')
}

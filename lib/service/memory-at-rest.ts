/** Returns a daemon's caches and garbage to the system once it has come to rest. V8 would wait for more allocations. */
import type { Timers } from '../clock.js'
import { Alarm } from '../util/alarm.js'
import { trimHeap } from '../util/idle-memory.js'

const CHECK_MS = 30_000
/** A daemon that has used less than this share of a CPU since the last check is at rest. */
const REST_SHARE = 0.03
/** Less growth since the last release is not worth the pause, and the cold caches afterwards. */
const GROWN_BYTES = 16 << 20

export interface RestingProcess {
  cpuMs(): number
  residentBytes(): number
  /** Must not reject. */
  release(): Promise<void>
}

export function releaseAtRest(timers: Timers, daemon: RestingProcess): Alarm {
  let [cpuMs, leastBytes] = [daemon.cpuMs(), daemon.residentBytes()]
  return new Alarm(timers).every(CHECK_MS, () => {
    const usedMs = daemon.cpuMs() - cpuMs
    cpuMs += usedMs
    leastBytes = Math.min(leastBytes, daemon.residentBytes())
    if (usedMs > CHECK_MS * REST_SHARE || daemon.residentBytes() < leastBytes + GROWN_BYTES) return
    leastBytes = Infinity
    void daemon.release().then(() => (leastBytes = daemon.residentBytes()))
  })
}

export function thisProcess(releaseCaches: () => void, onError: (error: unknown) => void): RestingProcess {
  const release = async (): Promise<void> => {
    releaseCaches()
    if (process.features.inspector) await collectGarbage()
    trimHeap()
  }
  return {
    cpuMs: () => (process.cpuUsage().user + process.cpuUsage().system) / 1000,
    residentBytes: () => process.memoryUsage.rss(),
    release: () => release().catch(onError),
  }
}

/** This session is within the process, and opens no port. Unlike `gc()`, its collection also shrinks the heap. */
async function collectGarbage(): Promise<void> {
  const { Session } = await import('node:inspector/promises')
  const session = new Session()
  session.connect()
  try {
    await session.post('HeapProfiler.collectGarbage')
  } finally {
    // V8 holds a lock of the session while it delivers the answer.
    setImmediate(() => session.disconnect())
  }
}

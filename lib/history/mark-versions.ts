/** Says which version of a file each event of `dfs log` has left, and which versions are older than all events. */
import type { EarlierVersion } from '../api.js'
import { toMs } from '../clock.js'
import type { Inode } from '../tree/inode.js'
import { countAt } from '../tree/moments.js'
import type { ContentStep } from '../tree/steps.js'
import type { FileEvent } from './mark-saves.js'
import { areTogether, isSameDevice } from './saves.js'
import { versionId, type VersionHost } from './version-ids.js'

/** `events` are the newest first, and are changed in place. Within `burstMs`, the history will combine writes. */
export function markVersions({ tree, past }: VersionHost, events: readonly FileEvent[], burstMs: number): void {
  const files = events.filter(({ type, what }) => type === 'file' && what !== 'deleted')
  for (const [ino, own] of Map.groupBy(files.reverse(), (event) => event.ino)) {
    const inode = tree.rows.get(ino)
    if (!inode) continue
    const steps = past.contentsOf(ino)
    const counts = new Map(steps.map(({ op }, i) => [op, i + 1]))
    for (const event of own) {
      const count = event.what === 'created' ? 0 : (counts.get(event.op) ?? countAt(steps, event.timeMs))
      event.version = versionId(ino, versionAfter(inode, steps, count))
    }
    markUnfinished(own, burstMs)
  }
}

function versionAfter(inode: Inode, steps: readonly ContentStep[], count: number): number {
  return count > 0 ? steps[count - 1].after : (steps.at(0) ?? inode).version
}

/** `events` are those of one file, oldest first. */
function markUnfinished(events: readonly FileEvent[], burstMs: number): void {
  let burstStartMs = -Infinity
  for (const [i, event] of events.entries()) {
    const next = events.at(i + 1)
    if (!events[i - 1]?.isUnfinished) burstStartMs = event.timeMs
    if (next?.what !== 'written' || !['created', 'written'].includes(event.what) || !isSameDevice(event, next)) continue
    const isEmptied = event.size === 0 && areTogether({ ...event, tMs: event.timeMs }, { ...next, tMs: next.timeMs })
    if (isEmptied || next.timeMs - burstStartMs <= burstMs) event.isUnfinished = true
  }
}

/** The first versions of those of `inos` that are older than the history, unless an event has them or they are `current`. */
export function earlierVersions(
  { tree, past }: VersionHost,
  inos: Iterable<number>,
  events: readonly FileEvent[],
  current: number,
): EarlierVersion[] {
  const listed = new Set(events.filter(({ isPartOfSave }) => !isPartOfSave).map(({ version }) => version))
  return [...inos].flatMap((ino) => {
    const inode = tree.rows.get(ino)
    if (!inode?.isFile || past.birthOf(ino)) return []
    const first = past.contentsOf(ino).at(0)
    const { version, size, mtime, mtimeNs } = first ?? inode
    const id = versionId(ino, version)
    return listed.has(id) || (!first && ino === current) ? [] : { version: id, size, mtimeMs: toMs(mtime, mtimeNs) }
  })
}

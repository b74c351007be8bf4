/** Chooses the events that `dfs log` prints: one for each save. */
import type { VersionLog } from '../lib/api.js'

/** Events that are read beyond the last line, so that its save is recognized. */
const SPARE_EVENTS = 16

/** Reads more events until `count` of them remain, or the history ends. */
export async function readLines(versions: (limit: number) => Promise<VersionLog>, count: number): Promise<VersionLog> {
  for (let limit = count + SPARE_EVENTS; ; limit *= 4) {
    const log = await versions(limit)
    const isAll = log.events.length < limit
    const lines = log.events
      .slice(0, isAll ? limit : -SPARE_EVENTS)
      .filter((event) => !event.isPartOfSave && !event.isUnfinished)
    if (isAll || lines.length >= count) return { ...log, events: lines.slice(0, count) }
  }
}

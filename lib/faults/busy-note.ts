/**
 * A long merge holds the daemon's event loop, so the daemon cannot answer commands. It keeps rewriting a file in the
 * store instead, by which a command can tell it from a daemon that is frozen.
 */
import { join } from 'node:path'
import { readNote, writeNote } from '../util/note-file.js'
import { Signal } from '../util/signal.js'
import { activity, TASKS } from './activity.js'

const BUSY_NOTE = 'daemon.busy'
const NOTE_BYTES = 64
const LOOK_MS = 1000

/** Emitted once for each connection that has to wait, with the title of the daemon's task. */
export const daemonIsBusy = new Signal<[title: string]>()

/** For the daemon. */
export function keepBusyNote(store: string): void {
  let count = 0
  // The disk may be full by the time that the note is needed.
  writeNote(join(store, BUSY_NOTE), '', NOTE_BYTES)
  activity.lasting.on((task) => writeNote(join(store, BUSY_NOTE), `${task} ${++count}`, NOTE_BYTES))
}

/** Calls `onProgress` whenever the daemon has reported progress, until the returned function is called. */
export function watchBusyNote(store: string, onProgress: () => void): () => void {
  let last: string | undefined
  let isAnnounced = false
  const timer = setInterval(() => {
    const note = readNote(join(store, BUSY_NOTE))
    const task = Object.entries(TASKS).find(([name]) => note.startsWith(`${name} `))?.[1]
    if (task && note !== (last ?? note)) {
      if (!isAnnounced) daemonIsBusy.emit(task.title)
      isAnnounced = true
      onProgress()
    }
    last = note
  }, LOOK_MS)
  return () => clearInterval(timer)
}

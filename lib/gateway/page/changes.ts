/**
 * Watches a folder for changes. A browser opens at most six connections to a server for all of its tabs, and an event
 * stream occupies one. So only the tabs that were used last keep a stream, and the others poll.
 */
import { addressOf } from './api.js'
import { pathArg } from './places.js'

const MAX_STREAMS = 2
const POLL_MS = 10_000
const THIS_TAB = Math.random()

/** Returns a function that stops watching. */
export function watchFolder(place: string, onChange: () => void): () => void {
  const tabs = new BroadcastChannel('dfs-streams')
  /** The tabs that were used after this one. */
  const later = new Set<unknown>()
  let stream: EventSource | undefined

  const open = (): void => {
    stream = new EventSource(addressOf(`/changes?${new URLSearchParams(pathArg(place))}`))
    stream.addEventListener('changed', onChange)
    // A stream does not report what changed before it opened, so list the folder again, even the first time.
    stream.addEventListener('open', onChange)
  }
  const isStreaming = (): boolean => stream !== undefined && stream.readyState !== EventSource.CLOSED
  const claim = (): void => {
    later.clear()
    tabs.postMessage(THIS_TAB)
    if (!isStreaming()) open()
  }
  tabs.addEventListener('message', ({ data }) => {
    if (later.add(data).size < MAX_STREAMS) return
    stream?.close()
  })
  const timer = setInterval(() => {
    if (isStreaming() || document.hidden) return
    onChange()
    if (later.size < MAX_STREAMS) open()
  }, POLL_MS)
  window.addEventListener('focus', claim)
  claim()
  return () => {
    clearInterval(timer)
    window.removeEventListener('focus', claim)
    stream?.close()
    tabs.close()
  }
}

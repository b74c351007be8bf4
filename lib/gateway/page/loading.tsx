/** Loads data and code when a view needs them. */
import type { ComponentType, JSX } from 'preact'
import { useEffect, useState } from 'preact/hooks'
import { get, isPassing } from './api.js'
import { sentence } from './format.js'

const RETRY_MS = 3000

export interface Loaded<T> {
  value: T | undefined
  error: Error | undefined
  reload(): void
}

export interface LoadOptions {
  /** Loads again at this interval while the tab is visible. */
  everyMs?: number
  /** Loads again when this value changes. */
  dependsOn?: unknown
}

/** Gets JSON from `url`, unless that is undefined. It tries again while the server cannot be reached. */
export function useLoaded<T>(url: string | undefined, { everyMs, dependsOn }: LoadOptions = {}): Loaded<T> {
  const [state, set] = useState<{ url: string; value?: T; error?: Error }>()
  const [turn, setTurn] = useState(0)
  useEffect(() => {
    if (url === undefined) return undefined
    const leaving = new AbortController()
    let timer = 0
    const load = async (isWanted: boolean): Promise<void> => {
      let nextMs = everyMs
      if (isWanted) {
        const outcome = await get<T>(url, leaving.signal).then(
          (value) => ({ value }),
          (error: Error) => ({ error }),
        )
        if (leaving.signal.aborted) return
        set({ url, ...outcome })
        if ('error' in outcome && isPassing(outcome.error)) nextMs = RETRY_MS
      }
      if (nextMs) timer = window.setTimeout(() => void load(!everyMs || !document.hidden), nextMs)
    }
    void load(true)
    return () => {
      leaving.abort()
      clearTimeout(timer)
    }
  }, [url, turn, dependsOn])
  const current = state?.url === url ? state : undefined
  return { value: current?.value, error: current?.error, reload: () => setTurn((n) => n + 1) }
}

/** Stands in for something that is loading, or that has failed to load. */
export function Pending({ error }: { error?: Error | undefined }): JSX.Element {
  return error ? (
    <p class="wrong" role="alert">
      {sentence(error.message)}
    </p>
  ) : (
    <p class="quiet">Loading…</p>
  )
}

/** A component whose code is downloaded when it is first shown. */
export function lazy<Props extends object>(load: () => Promise<ComponentType<Props>>): (props: Props) => JSX.Element {
  let Component: ComponentType<Props> | undefined
  return (props) => {
    const [outcome, set] = useState<Error | 'loaded'>()
    useEffect(() => {
      if (Component) return
      load().then(
        (loaded) => {
          Component = loaded
          set('loaded')
        },
        () => set(new Error('This part of the page could not be loaded. Reload the page.')),
      )
    }, [])
    return Component ? <Component {...props} /> : <Pending error={outcome instanceof Error ? outcome : undefined} />
  }
}

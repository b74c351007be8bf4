/**
 * The one way in which the page loads data and keeps it current. A load is in one of four states:
 *
 *   loading  neither a complete value nor an error
 *   current  a value
 *   stale    a value whose successor is overdue, or has failed for a reason that may pass
 *   failed   an error, and no value
 */
import { useEffect, useMemo, useRef } from 'preact/hooks'
import { get, isPassing } from './api.js'
import { Observable, useObserved } from './observable.js'

const RETRY_MS = 3000
/** A value is stale once its successor takes this long. */
const SLOW_MS = 8000
/** The pause before an automatic reload is this many times as long as the last load, to spare the daemon. */
const REST_TIMES = 10
const MAX_REST_MS = 30_000
const SLOW = new Error('dfs is slow to answer.')

/** `show` displays a part of the first value while the rest is loading. */
export type Load<T> = (signal: AbortSignal, show: (part: T) => void) => Promise<T>

export interface LoadState<T> {
  value?: T | undefined
  error?: Error | undefined
  isStale?: boolean
}

export interface Loaded<T> extends LoadState<T> {
  /** `value` belongs to the previous key; see `keepsValue`. */
  isPrevious: boolean
  reload(): void
}

export interface LoadOptions {
  /** Loads again at this interval while the tab is visible. */
  everyMs?: number | undefined
  /** Loads again when anything in the drive changes. */
  followsDrive?: boolean
  /** Loads again when this value changes. */
  dependsOn?: unknown
  /** Shows the value of the previous key until that of a new one arrives. */
  keepsValue?: boolean
}

const loaders = new Set<Loader<unknown>>()

/** Set while anything that the page shows is stale. It has the reason, unless the tab has merely been hidden. */
export const doubt = new Observable<{ error: Error | undefined } | undefined>(undefined)

function updateDoubt(): void {
  const stale = [...loaders].map(({ state }) => state.value).filter(({ isStale }) => isStale)
  const errors = stale.flatMap(({ error }) => error ?? [])
  const error = errors.find((one) => one !== SLOW) ?? errors.at(0)
  if (stale.length === 0) doubt.set(undefined)
  else if (!doubt.value || doubt.value.error?.message !== error?.message) doubt.set({ error })
}

class Loader<T> {
  readonly state = new Observable<LoadState<T>>({})
  readonly #given: () => LoadOptions & { load: Load<T> }
  #running: AbortController | undefined
  #isComplete = false
  #timer = 0
  /** When the next load is due, and the earliest time for an automatic one. Both are times of `performance.now`. */
  #dueMs = Infinity
  #restUntilMs = 0

  constructor(given: () => LoadOptions & { load: Load<T> }) {
    this.#given = given
  }

  /** Does not interrupt a running load. Otherwise, a large and busy folder would never appear. */
  reload(): void {
    this.#plan(0)
  }

  driveChanged(): void {
    if (this.#given().followsDrive) this.#plan(this.#restUntilMs)
  }

  /** Resumes what has waited while the tab was hidden. */
  wake(): void {
    this.#plan(this.#dueMs)
  }

  restart(): void {
    this.stop()
    void this.#run()
  }

  stop(): void {
    clearTimeout(this.#timer)
    this.#running?.abort()
    this.#running = undefined
  }

  #plan(atMs: number): void {
    this.#dueMs = Math.min(this.#dueMs, atMs)
    if (this.#running || this.#dueMs === Infinity || !loaders.has(this)) return
    clearTimeout(this.#timer)
    this.#timer = window.setTimeout(() => {
      if (document.hidden && this.#isComplete) this.#set({ ...this.state.value, isStale: true })
      else void this.#run()
    }, this.#dueMs - performance.now())
  }

  async #run(): Promise<void> {
    const { signal } = (this.#running = new AbortController())
    const begunMs = performance.now()
    this.#dueMs = Infinity
    const slow = setTimeout(() => {
      const { value, error = SLOW } = this.state.value
      if (this.#isComplete && !signal.aborted) this.#set({ value, error, isStale: true })
    }, SLOW_MS)
    const show = (value: T): void => void (this.#isComplete || signal.aborted || this.#set({ value }))
    const outcome = await this.#given()
      .load(signal, show)
      .then(
        (value) => ({ value, error: undefined }),
        (error: Error) => ({ value: undefined, error }),
      )
    clearTimeout(slow)
    if (signal.aborted) return
    const { error } = outcome
    const isStale = this.#isComplete && isPassing(error)
    this.#isComplete = isStale || !error
    this.#set(isStale ? { value: this.state.value.value, error, isStale } : outcome)
    const nowMs = performance.now()
    this.#restUntilMs = nowMs + Math.min(MAX_REST_MS, REST_TIMES * (nowMs - begunMs))
    this.#running = undefined
    const { everyMs = Infinity } = this.#given()
    this.#plan(isPassing(error) ? nowMs + RETRY_MS : Math.max(nowMs + everyMs, this.#restUntilMs))
  }

  #set(state: LoadState<T>): void {
    this.state.set(state)
    updateDoubt()
  }
}

document.addEventListener('visibilitychange', () => loaders.forEach((loader) => loader.wake()))

export function driveChanged(): void {
  for (const loader of loaders) loader.driveChanged()
}

/** Starts over with every load that is not current. */
export function retryLoads(): void {
  for (const loader of loaders) if (loader.state.value.error || loader.state.value.value === undefined) loader.restart()
}

/** Runs `load` for each new `key`, unless that is undefined. It tries again while the server cannot be reached. */
export function useLoad<T>(key: string | undefined, load: Load<T>, options: LoadOptions = {}): Loaded<T> {
  const given = useRef({ ...options, load })
  given.current = { ...options, load }
  const loader = useMemo(() => new Loader<T>(() => given.current), [key])
  useEffect(() => {
    if (key === undefined) return undefined
    loaders.add(loader)
    loader.restart()
    return () => {
      loaders.delete(loader)
      loader.stop()
      updateDoubt()
    }
  }, [loader])
  const started = useRef<Loader<T>>(undefined)
  useEffect(() => {
    if (started.current === loader) loader.reload()
    started.current = loader
  }, [loader, options.dependsOn, options.everyMs])
  const state = useObserved(loader.state)
  const last = useRef<T>(undefined)
  const isPrevious = options.keepsValue === true && key !== undefined && state.value === undefined && !state.error
  if (!isPrevious) last.current = state.value
  return { ...state, value: last.current, isPrevious, reload: () => loader.reload() }
}

/** As `useLoad`, for the JSON at `url`. */
export function useLoaded<T>(url: string | undefined, options?: LoadOptions): Loaded<T> {
  return useLoad(url, (signal) => get<T>(url!, signal), options)
}

/** Shows that something is loading, has failed to load, or is out of date. */
import type { ComponentType, JSX } from 'preact'
import { ApiError } from './api.js'
import { sentence } from './format.js'
import { Icon } from './icons.js'
import { doubt, retryLoads, useLoad } from './loader.js'
import { useObserved } from './observable.js'
import { WithCommands } from './with-commands.js'

/** Stands in for something that is loading, or that has failed to load. */
export function Pending({ error }: { error?: Error | undefined }): JSX.Element {
  return error ? (
    <p class="failure" role="alert">
      <span class="wrong">
        <WithCommands text={sentence(error.message)} />
      </span>
      <Remedy error={error} />
    </p>
  ) : (
    <p class="quiet">Loading…</p>
  )
}

export function Remedy({ error }: { error: Error }): JSX.Element {
  const code = error instanceof ApiError ? error.code : undefined
  if (code === 'MOVED')
    return (
      <a class="button" href={location.href.replace(/^http:/, 'https:')}>
        Open the new address
      </a>
    )
  return (
    <button type="button" onClick={code === 'NO_CODE' ? () => location.reload() : retryLoads}>
      {code === 'NO_CODE' ? 'Reload the page' : 'Try again'}
    </button>
  )
}

/** Appears while anything on the page is stale for a reason. */
export function StaleBanner(): JSX.Element | null {
  const error = useObserved(doubt)?.error
  if (!error) return null
  return (
    <aside class="banner stale-banner" aria-label="Connection">
      <Icon name="alert" />
      <p role="status">
        <WithCommands text={sentence(error.message).replace(/[^.]$/, '$&.')} /> The page may be out of date.
      </p>
      <Remedy error={error} />
    </aside>
  )
}

/** Imports a part of the page's code. */
export function codeFrom<T>(importing: Promise<T>): Promise<T> {
  return importing.catch(() => {
    throw new ApiError(0, 'NO_CODE', 'This part of the page could not be loaded.')
  })
}

/** A component whose code is downloaded when it is first shown. */
export function lazy<Props extends object>(load: () => Promise<ComponentType<Props>>): (props: Props) => JSX.Element {
  let Component: ComponentType<Props> | undefined
  return (props) => {
    const { error } = useLoad(Component ? undefined : 'code', async () => (Component = await codeFrom(load())))
    return Component ? <Component {...props} /> : <Pending error={error} />
  }
}

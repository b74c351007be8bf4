/**
 * --backend: where a device keeps its segments. Credentials come from the environment, so that they never appear in the
 * process list.
 */
import { resolve } from 'node:path'
import { pathToFileURL } from 'node:url'
import { Option } from 'commander'
import type { SetBackendOptions } from '../lib/api.js'
import type { Credentials } from '../lib/store/backends/backend.js'
import { parseSize } from './amounts.js'
import type { Context } from './context.js'
import { localPath } from './home-options.js'

export function backendOption(): Option {
  return new Option(
    '--backend <address>',
    'store file contents in s3://BUCKET/PREFIX?endpoint=URL, or in a folder on any file system (see dfs backend)',
  )
}

/** Accepts a path, 'disk', or a URL. Throws USAGE if the address is invalid or the access keys are missing. */
export async function readBackend(
  context: Pick<Context, 'notice'> & { config: { store: string } },
  given: string,
  cache?: string,
): Promise<SetBackendOptions> {
  const text = localPath(given)
  const cacheBytes = cache === undefined ? {} : { cacheBytes: parseSize('--cache', cache) }
  if (text === 'disk') return { address: null, ...cacheBytes }
  const { tryBackend } = await import('../lib/store/backends/probe.js')
  const { checkBackendPlace } = await import('../lib/store/backends/folder-place.js')
  const { address, credentials } = await readAddress(given)
  // Test the back end before anything is created or the user is prompted.
  await checkBackendPlace(address, context.config.store)
  const { notice } = await tryBackend(address, credentials)
  if (notice) context.notice(notice)
  return { address, credentials, ...cacheBytes }
}

/** Returns the URL for a path or a URL, and its credentials from the environment. Does not access the back end. */
export async function readAddress(
  given: string,
  { isBackup = false } = {},
): Promise<{ address: string; credentials: Credentials }> {
  const text = localPath(given)
  // For a back end, a plain word could be a misspelling of 'disk'.
  const isPath = isBackup && text !== '' && !text.includes(':')
  const { loadModule, parseAddress } = await import('../lib/store/backends/load.js')
  const address = parseAddress(isPath || /^\.{0,2}\//.test(text) ? pathToFileURL(resolve(text)).href : text)
  const module = await loadModule(address)
  const credentials = (await module.credentials?.(address, process.env)) ?? {}
  // The address alone must identify the location: `dfs backend status` shows it, and it distinguishes two providers.
  if (address.protocol === 's3:' && credentials.endpoint && !address.searchParams.has('endpoint')) {
    address.search += `${address.search && '&'}endpoint=${encodeURIComponent(credentials.endpoint).replace(/%3A|%2F/g, decodeURIComponent)}`
  }
  return { address: address.href, credentials }
}

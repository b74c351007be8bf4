/**
 * Requests that came through a proxy. The client signed the public host and path. The proxy may have replaced the
 * host, and may have removed the path of the public URL (`site.base`), so the signature decides what was meant.
 */
import type { Site } from '../site.js'
import type { Address } from './authorize.js'

/** The addresses that a client may have signed for a request that arrived with this path and host. */
export function addressesFor({ base, publicUrl }: Site, path: string, host: string): Address[] {
  const hosts = publicUrl && publicUrl.host !== host ? [host, publicUrl.host] : [host]
  const paths = base === '' ? [path] : [path, base + path, ...(path === '/' ? [base] : [])]
  return hosts.flatMap((one) => paths.map((other) => ({ host: one, path: other })))
}

/**
 * The signed path without `site.base`. A client that bypasses the proxy can still access a bucket whose name is the
 * first component of `site.base`.
 */
export function pathBehind(site: Site, { path, host }: Address, isBucket: (name: string) => boolean): string {
  const { base, publicUrl } = site
  if (base === '' || (path !== base && !path.startsWith(`${base}/`))) return path
  const isPublic = `.${host.toLowerCase().replace(/:(80|443)$/, '')}`.endsWith(`.${publicUrl!.host}`)
  return !isPublic && isBucket(base.split('/')[1]) ? path : path.slice(base.length) || '/'
}

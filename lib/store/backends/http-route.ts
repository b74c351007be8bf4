/** How a provider is reached: through which proxy, and with which certificate authorities. */
import { existsSync } from 'node:fs'
import http from 'node:http'
import https from 'node:https'
import { resolve } from 'node:path'
import { createSecureContext, rootCertificates, type SecureContext } from 'node:tls'
import { HttpsProxyAgent } from 'https-proxy-agent'
import { BackendError } from './backend.js'
import { leadsIntoOwnMount, readLocalFile } from '../../util/own-mounts.js'

export interface Route {
  /** A file of certificate authorities that replace Node's. */
  caBundle?: string
  /** A file of certificate authorities that are added to Node's. */
  extraCas?: string
  httpProxy?: string
  httpsProxy?: string
  noProxy?: string
}

/** Sockets are not limited: a request that waited for one would run into the connection timeout. */
const AGENT_OPTIONS = { keepAlive: true, maxFreeSockets: 32 }

export function routeOf(environment: NodeJS.ProcessEnv, caBundle: string | undefined): Route {
  const variable = (name: string) => environment[name] || environment[name.toUpperCase()]
  return {
    caBundle: caBundle && resolve(caBundle),
    extraCas: environment.NODE_EXTRA_CA_CERTS,
    httpProxy: variable('http_proxy'),
    httpsProxy: variable('https_proxy'),
    noProxy: variable('no_proxy'),
  }
}

/**
 * The destination, path and extra headers of a request. Plain HTTP is sent to a proxy with its full URL (RFC 9112,
 * 3.2.2).
 */
export function firstHop(url: URL, route: Route): { to: URL; path: string; headers: Record<string, string> } {
  const proxy = url.protocol === 'http:' ? proxyFor(url, route) : undefined
  if (!proxy) return { to: url, path: url.pathname + url.search, headers: {} }
  const user = Buffer.from(decodeURIComponent(`${proxy.username}:${proxy.password}`)).toString('base64')
  const headers = { host: url.host, ...(proxy.username && { 'proxy-authorization': `Basic ${user}` }) }
  return { to: new URL(proxy.origin), path: url.href, headers }
}

/** A new agent for the origin of `url`. Throws 'refused' if the proxy or a CA file cannot be used. */
export function agentFor(url: URL, route: Route): http.Agent {
  if (url.protocol === 'http:') return new http.Agent(AGENT_OPTIONS)
  const proxy = proxyFor(url, route)
  const options = { ...AGENT_OPTIONS, secureContext: authoritiesOf(route) }
  return proxy ? new Tunnel(proxy, options) : new https.Agent(options)
}

/** HttpsProxyAgent applies its options only to the connection to the proxy. */
class Tunnel extends HttpsProxyAgent<string> {
  override connect(...[request, options]: Parameters<HttpsProxyAgent<string>['connect']>) {
    const { secureContext } = this.connectOpts
    return super.connect(request, options.secureEndpoint ? { ...options, secureContext } : options)
  }
}

function proxyFor({ protocol, hostname, host }: URL, { httpProxy, httpsProxy, noProxy = '' }: Route): URL | undefined {
  const proxy = protocol === 'https:' ? httpsProxy : httpProxy
  const isExempt = noProxy
    .toLowerCase()
    .split(/[\s,]+/)
    .map((entry) => entry.replace(/^\*?\./, ''))
    .some((entry) => entry === '*' || [hostname, host].some((name) => entry !== '' && `.${name}`.endsWith(`.${entry}`)))
  if (!proxy || isExempt) return undefined
  const text = proxy.includes('://') ? proxy : `http://${proxy}`
  if (/^https?:/i.test(text) && URL.canParse(text)) return new URL(text)
  // The message omits the value, which may contain a password.
  throw new BackendError('refused', `${protocol === 'https:' ? 'HTTPS' : 'HTTP'}_PROXY is not the URL of an HTTP proxy`)
}

function authoritiesOf({ caBundle, extraCas }: Route): SecureContext | undefined {
  // Node, too, ignores a NODE_EXTRA_CA_CERTS that does not exist.
  const extra = extraCas !== undefined && !leadsIntoOwnMount(extraCas) && existsSync(extraCas) ? [extraCas] : []
  if (!caBundle && extra.length === 0) return undefined
  try {
    const ca = [
      ...(caBundle ? [readLocalFile(caBundle)] : rootCertificates),
      ...extra.map((path) => readLocalFile(path)),
    ]
    return createSecureContext({ ca })
  } catch (e) {
    throw new BackendError('refused', `cannot read the CA certificates: ${(e as Error).message}`, {
      cause: e,
    })
  }
}

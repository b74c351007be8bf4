/** Turns options and settings into the configuration of an HTTP server. */
import { resolve } from 'node:path'
import { Option, type Command } from 'commander'
import {
  DEFAULT_HTTP_HOST,
  DEFAULT_HTTP_PORT,
  DEFAULT_PORTS,
  SERVER_TITLES,
  type HttpRequest,
  type ServerKind,
  type ServerSettings,
} from '../lib/client/http-request.js'
import type { Config } from '../lib/config.js'
import { formatAddress } from '../lib/swarm/net/address.js'
import { usage } from './context.js'

export interface ServerOptions {
  allowHost?: string[]
  publicUrl?: string
  tls?: boolean
  tlsCert?: string
  tlsKey?: string
  cors?: string[]
}

const collect = (value: string, all: string[] | undefined): string[] => [...(all ?? []), value]

export function addServerOptions(command: Command): Command {
  return command
    .option('--allow-host <name>', 'a host name that clients may use to reach the server; can be repeated', collect)
    .option(
      '--public-url <url>',
      'the URL of a proxy or tunnel in front of the server, which then needs no TLS of its own',
    )
    .option('--tls', 'use HTTPS with a self-signed certificate, which is the default on a network address')
    .option('--no-tls', 'serve other machines without encryption (as with DFS_TLS=off)')
    .option('--tls-cert <file>', 'use HTTPS with this certificate (PEM), which is reloaded when it changes')
    .option('--tls-key <file>', 'the private key for --tls-cert (PEM)')
}

export function corsOption(): Option {
  return new Option(
    '--cors <origin>',
    'allow web pages from this origin to use WebDAV, such as https://app.example; can be repeated',
  ).argParser(collect)
}

/** Returns only the settings that the options specify. Throws USAGE for invalid options. */
export function serverSettings({ allowHost, publicUrl, tls, tlsCert, tlsKey, cors }: ServerOptions): ServerSettings {
  if ((tlsCert === undefined) !== (tlsKey === undefined)) throw usage('--tls-cert and --tls-key must be used together')
  if (tls === false && tlsCert !== undefined) throw usage('use either --no-tls or --tls-cert, not both')
  const files = tlsCert !== undefined && { cert: resolve(tlsCert), key: resolve(tlsKey!) }
  return {
    ...(allowHost && { allowHosts: allowHost }),
    ...(publicUrl !== undefined && { publicUrl: publicUrlIn(publicUrl, '--public-url') }),
    ...((files || tls) && { tls: files || 'own' }),
    ...(tls === false && { tls: 'off' }),
    ...(cors && { corsOrigins: cors.map(originIn) }),
  }
}

/** Returns the URL without a trailing slash. Throws USAGE if it is invalid. */
export function publicUrlIn(text: string, option: string): string {
  const url = URL.canParse(text) ? new URL(text) : undefined
  // The path ends up in cookies and in the page.
  const isPlain =
    url &&
    /^https?:$/.test(url.protocol) &&
    /^(\/[\w.~-]+)*\/?$/.test(url.pathname) &&
    url.href === url.origin + url.pathname
  if (!isPlain)
    throw usage(
      `${option} expects a URL such as https://nas.example or https://nas.example/dfs, without a user name or query`,
    )
  return url.href.replace(/\/$/, '')
}

function originIn(text: string): string {
  const url = publicUrlIn(text, '--cors')
  if (url !== new URL(url).origin) throw usage('--cors expects an origin without a path, such as https://app.example')
  return url
}

/**
 * `given` is PORT or HOST:PORT; anything else throws USAGE. It defaults to HTTP_PORT. Without that, a node serves HTTP
 * on the port that other devices connect to.
 */
export function httpRequest(
  given: string | undefined,
  config: Config,
  settings: ServerSettings = {},
): HttpRequest & { address: string } {
  const { host = DEFAULT_HTTP_HOST, port } = config.network
  const text = given ?? config.http ?? (config.isNode && port ? formatAddress({ host, port }) : DEFAULT_HTTP_PORT)
  return { ...defaultsOf(config), ...settings, address: addressIn(text, given === undefined ? 'HTTP_PORT' : 'HTTP') }
}

/** Like `httpRequest`, for S3 and WebDAV, which have their own ports. */
export function gatewayRequest(
  kind: Exclude<ServerKind, 'http'>,
  given: string | undefined,
  config: Config,
  settings: ServerSettings = {},
): HttpRequest & { address: string } {
  return {
    ...defaultsOf(config),
    ...settings,
    kind,
    address: addressIn(given ?? DEFAULT_PORTS[kind], SERVER_TITLES[kind]),
  }
}

/** The settings that the environment gives to every server. Throws USAGE if they are invalid. */
function defaultsOf({ tls }: Config): Pick<ServerSettings, 'tls'> {
  if (tls === undefined) return {}
  if (tls !== 'off') throw usage(`DFS_TLS expects off, not '${tls}'; leave it out to use TLS on network addresses`)
  return { tls }
}

function addressIn(text: string, what: string): string {
  const match = /^(?:(\[[\da-fA-F:.]+\]|[^:\s/[\]]+):)?(\d{1,5})$/.exec(text)
  if (!match || Number(match[2]) > 65535)
    throw usage(`${what} expects PORT or HOST:PORT (IPv6 as [ADDRESS]:PORT), not '${text}'`)
  return `${match[1] ?? DEFAULT_HTTP_HOST}:${match[2]}`
}

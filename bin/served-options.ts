/** The options with which `dfs serve` and `dfs service install` start HTTP, S3 and WebDAV servers. */
import { resolve } from 'node:path'
import { Command } from 'commander'
import type { HttpRequest, ServerSettings } from '../lib/client/http-request.js'
import type { Config } from '../lib/config.js'
import { usage } from './context.js'
import {
  addServerOptions,
  corsOption,
  gatewayRequest,
  httpRequest,
  publicUrlIn,
  serverSettings,
  type ServerOptions,
} from './http-options.js'

export interface ServedOptions extends ServerOptions {
  http?: string | true
  s3?: string | true
  webdav?: string | true
  s3PublicUrl?: string
  webdavPublicUrl?: string
}

export function addServedOptions(command: Command): Command {
  return addServerOptions(command)
    .option('--http [host:port]', 'also serve HTTP (default: HTTP_PORT, or 127.0.0.1:4000); see dfs http --help')
    .option('--s3 [host:port]', 'also serve S3 (default: 127.0.0.1:4001); see dfs s3 --help')
    .option('--webdav [host:port]', 'also serve WebDAV (default: 127.0.0.1:4002); see dfs webdav --help')
    .option('--s3-public-url <url>', 'like --public-url, for the S3 gateway only')
    .option('--webdav-public-url <url>', 'like --public-url, for the WebDAV server only')
    .addOption(corsOption())
}

/** Throws USAGE for invalid options. */
export function serversOf(options: ServedOptions, config: Config): { http?: HttpRequest; gateways: HttpRequest[] } {
  const { corsOrigins, ...settings } = serverSettings(options)
  const wantsHttp = options.http !== undefined || config.http !== undefined || config.isNode
  const kinds = (['s3', 'webdav'] as const).filter((kind) => options[kind] !== undefined)
  const count = kinds.length + Number(wantsHttp)
  if (count === 0 && Object.keys(settings).length > 0)
    throw usage('--allow-host, --public-url and the options for TLS require --http, --s3 or --webdav')
  if (!kinds.includes('webdav') && (corsOrigins || options.webdavPublicUrl !== undefined))
    throw usage('--cors and --webdav-public-url require --webdav')
  if (!kinds.includes('s3') && options.s3PublicUrl !== undefined) throw usage('--s3-public-url requires --s3')
  const gateways = kinds.map((kind) => {
    const own = options[`${kind}PublicUrl`]
    // One path cannot be that of several servers, but all of them are behind the proxy.
    const shared = settings.publicUrl && count > 1 ? new URL(settings.publicUrl).origin : settings.publicUrl
    const publicUrl = own === undefined ? shared : publicUrlIn(own, `--${kind}-public-url`)
    const its: ServerSettings = {
      ...settings,
      ...(publicUrl && { publicUrl }),
      ...(kind === 'webdav' && corsOrigins && { corsOrigins }),
    }
    return gatewayRequest(kind, options[kind] === true ? undefined : options[kind], config, its)
  })
  return {
    gateways,
    ...(wantsHttp && { http: httpRequest(options.http === true ? undefined : options.http, config, settings) }),
  }
}

/** The options as arguments for a `dfs serve` that runs in another folder and environment. Throws like `serversOf`. */
export function servedArguments(options: ServedOptions, config: Config): string[] {
  const given = { ...options, ...(options.http === true && { http: httpRequest(undefined, config).address }) }
  const { http, gateways } = serversOf(given, { ...config, http: undefined, isNode: false })
  if ((http ?? gateways[0])?.tls === 'off') given.tls = false
  return addServedOptions(new Command()).options.flatMap((option) =>
    [given[option.attributeName() as keyof ServedOptions] ?? []].flat().flatMap((value) => {
      // --tls and --no-tls have the same attribute.
      if (typeof value !== 'string') return value === option.negate ? [] : option.long!
      return `${option.long}=${option.flags.endsWith('<file>') ? resolve(value) : value}`
    }),
  )
}

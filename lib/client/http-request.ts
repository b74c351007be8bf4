/** The requests that commands send to the daemon to control its HTTP servers. */
import { join } from 'node:path'

/** The server of docs/reference/http.md, and the gateways of s3.md and webdav.md beside it. */
export const SERVERS = ['http', 's3', 'webdav'] as const
export type ServerKind = (typeof SERVERS)[number]
export const SERVER_TITLES: Record<ServerKind, string> = { http: 'HTTP', s3: 'S3', webdav: 'WebDAV' }

/** 'own': a certificate that dfs generates. Otherwise the absolute paths of a certificate and its key. */
export type TlsSettings = 'own' | { cert: string; key: string }

export interface ServerSettings {
  /** Host names that the server accepts in addition to those of this machine. */
  allowHosts?: string[]
  /** The address of a proxy or tunnel in front of the server. */
  publicUrl?: string
  /** 'off': the user has declined TLS. If it is absent, lib/gateway/transport.ts decides. */
  tls?: TlsSettings | 'off'
  /** WebDAV only: the origins of web pages that may use the server. */
  corsOrigins?: string[]
}

/** `address`: HOST:PORT, or null to stop the server. `kind` is 'http' by default. */
export interface HttpRequest extends ServerSettings {
  address: string | null
  kind?: ServerKind
}

/** `address` is null if the server is off. `fingerprint` is that of its certificate, if it uses TLS. */
export interface HttpAnswer {
  address: string | null
  fingerprint?: string
  /** Set if the server shares the port of the devices. */
  isShared?: boolean
}

/** The default address to listen on. */
export const DEFAULT_HTTP_HOST = '127.0.0.1'
export const DEFAULT_HTTP_PORT = '4000'
export const DEFAULT_PORTS: Record<ServerKind, string> = { http: DEFAULT_HTTP_PORT, s3: '4001', webdav: '4002' }

/** The Unix socket on which the user's own programs reach a server without a token. */
export function ownSocketPath(store: string, kind: 'http' | 'webdav'): string {
  return join(store, `${kind}.sock`)
}

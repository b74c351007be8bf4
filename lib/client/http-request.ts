/** What a command asks of the daemon about its HTTP servers. */

/** That of docs/http.md, and the gateways of docs/gateways.md. */
export const SERVERS = ['http', 's3', 'webdav'] as const
export type ServerKind = (typeof SERVERS)[number]
export const SERVER_TITLES: Record<ServerKind, string> = { http: 'HTTP', s3: 'S3', webdav: 'WebDAV' }

/** 'own': a certificate that dfs makes. Otherwise the absolute paths of a certificate and its key. */
export type TlsSettings = 'own' | { cert: string; key: string }

export interface ServerSettings {
  /** Names by which it is reached, besides those of this machine. */
  allowHosts?: string[]
  /** The address of a proxy or tunnel that leads to it. With one, every request needs a token. */
  publicUrl?: string
  tls?: TlsSettings
  /** Of WebDAV: the origins of web pages that may use it. */
  corsOrigins?: string[]
}

/** `address`: HOST:PORT; null: no server any more. `kind` is 'http' by default. */
export interface HttpRequest extends ServerSettings {
  address: string | null
  kind?: ServerKind
}

/** `address` is null if the server is off. `fingerprint` is that of its certificate, if it uses TLS. */
export interface HttpAnswer {
  address: string | null
  fingerprint?: string
}

/** Where it listens if nothing is said. */
export const DEFAULT_HTTP_HOST = '127.0.0.1'
export const DEFAULT_HTTP_PORT = '4000'
export const DEFAULT_PORTS: Record<ServerKind, string> = { http: DEFAULT_HTTP_PORT, s3: '4001', webdav: '4002' }

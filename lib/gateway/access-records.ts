/** The contents of a store's access file (access-file.ts). docs/format.md, "Access file", describes them. */
import type { ServerSettings } from '../client/http-request.js'

/** What a token allows; `folder`: an absolute path in the drive, with all below it. */
export interface Scope {
  mayWrite: boolean
  folder: string
}

export interface Token extends Scope {
  /** Names it in lists. It is no secret. */
  id: string
  name: string
  createdMs: number
  /** null: never. */
  expiresMs: number | null
  /**
   * 'login': opens nothing itself, and is exchanged for a session once. 'session': a browser has it in a cookie. 's3': a pair of keys
   * that is good for the S3 gateway alone.
   */
  kind?: 'login' | 'session' | 's3'
  /** Of an S3 key: its public half. */
  accessKeyId?: string
  /** Of a session that this user of this machine began: good for no other one. */
  isLocal?: true
  /** Of a session or a login: the token that it was made with. */
  from?: string
}

/** Where a login, a session or a link comes from. */
export interface Origin {
  /** The ids of the token that made it and of that token's makers, the oldest first. It ends when any of them is revoked. */
  makers?: string[]
  /** When the token of `dfs token create` expires that it goes back to; null: never. Absent if it goes back to none. */
  limitMs?: number | null
}

export interface TokenRecord extends Token, Origin {
  /** SHA-256 of the secret, hex. */
  hash: string
  /** Of an S3 key: the secret itself, which is needed to verify signatures. */
  secretAccessKey?: string
}

export interface Share extends Pick<Origin, 'makers'> {
  /** 128 bits that give access to the link. */
  secret: string
  path: string
  /** If that is not UTF-8. */
  pathBase64?: string
  createdMs: number
  /** null: never. */
  expiresMs: number | null
  password?: { salt: string; hash: string }
  /** What the path led to when it was last checked (link-watch.ts). */
  target?: LinkTarget
  /** When its path was found to be empty, or to lead to something else. */
  endedMs?: number
}

export interface LinkTarget {
  /** The global id of each inode along the path, hex. */
  inodes: string[]
  isDirectory: boolean
  /** The last entry of each log at that time, by the incarnation's id in hex. */
  heads: Record<string, number>
}

export interface AccessRecords {
  tokens: TokenRecord[]
  shares: Share[]
  /** How HTTP was last served. */
  http?: ServerSettings & { address: string; isOn: boolean }
  /** The certificate of `--tls`, and its private key, as PEM. */
  certificate?: { cert: string; key: string }
}

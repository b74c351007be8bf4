/** The contents of a store's access file (access-file.ts). docs/internals/formats.md, "Access file", describes them. */
import type { HttpRequest, ServerKind, ServerSettings } from '../client/http-request.js'

/** The permissions of a token. `folder` is an absolute path in the drive, and includes everything below it. */
export interface Scope {
  mayWrite: boolean
  folder: string
}

export interface Token extends Scope {
  /** Identifies the token in lists. It is not secret. */
  id: string
  name: string
  createdMs: number
  /** null: never. */
  expiresMs: number | null
  /**
   * 'login': grants no access itself, and can be exchanged once for a session. 'session': kept by a browser in a
   * cookie. 's3': a key pair that is valid only for the S3 gateway.
   */
  kind?: 'login' | 'session' | 's3'
  /** For an S3 key: its public half. */
  accessKeyId?: string
  /** Marks a session that the daemon's user started on this machine. It is valid for that user only. */
  isLocal?: true
  /** Marks a login from `dfs web`, and its session unless that is open to eavesdroppers. It may manage devices. */
  isOwner?: true
  /** For a session or a login: the token that it was created with. */
  from?: string
}

/** The tokens from which a login, a session or a link derives. */
export interface Origin {
  /**
   * The ids of the token that created it and of that token's makers, oldest first. Revoking any of them revokes it too.
   */
  makers?: string[]
  /** The expiry of the original token from `dfs token create`; null: never. Absent if there is no such token. */
  limitMs?: number | null
}

export interface TokenRecord extends Token, Origin {
  /** Identifies the folder of a token that is limited to one (token-folders.ts). Absent until the folder has been seen. */
  folderId?: string
  /** SHA-256 of the secret, hex. */
  hash: string
  /** For an S3 key: the secret itself, which is needed to verify signatures. */
  secretAccessKey?: string
}

export interface Share extends Pick<Origin, 'makers'> {
  /** 128 bits that give access to the link. */
  secret: string
  path: string
  /** Set if the path is not valid UTF-8. */
  pathBase64?: string
  createdMs: number
  /** null: never. */
  expiresMs: number | null
  password?: { salt: string; hash: string }
  /** Set for an upload link, whose visitors can add files to the folder but cannot read it. */
  upload?: { limitBytes: number; usedBytes: number }
  /** What the path led to when it was last checked (link-watch.ts). */
  target?: LinkTarget
  /** When the path was found to be vacant, or to lead to something else. */
  endedMs?: number
}

export interface LinkTarget {
  /** The global id of each inode along the path, hex. */
  inodes: string[]
  isDirectory: boolean
  /** The ids of the latest inodes that saves have replaced. A device that was away may still save over one of them. */
  replaced?: string[]
  /** How many other folders a merge had united with this one. */
  united?: number
  /** The last entry of each log at that time, by the incarnation's id in hex. */
  heads: Record<string, number>
}

export interface AccessRecords {
  tokens: TokenRecord[]
  shares: Share[]
  /** How HTTP was last served. */
  http?: ServerSettings & { address: string; isOn: boolean }
  /** The servers that commands have turned on, and not off again. */
  kept?: Partial<Record<ServerKind, HttpRequest>>
  /** The self-signed certificate, and its private key, as PEM. */
  certificate?: { cert: string; key: string }
}

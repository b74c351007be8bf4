/**
 * Binds each token for one folder to that folder, so that it never opens another one that later takes the name. The token
 * works again if its folder returns. A token whose folder does not exist yet is bound when a server first sees one, and a
 * folder that a token creates at its own path becomes its folder.
 */
import { fail } from '../errors.js'
import { identityAt } from '../vfs/folder-id.js'
import { PathApi } from '../vfs/path-api.js'
import type { AccessFile } from './access-file.js'
import type { TokenRecord } from './access-records.js'
import { absolute } from './address.js'
import type { FolderBinding } from './folder-binding.js'
import type { Host, OnFault } from './host.js'

type Bound = Pick<TokenRecord, 'id' | 'folder' | 'folderId'>

export class TokenFolders {
  readonly #access: AccessFile
  readonly #host: Host
  /** The tokens whose requests are creating their folders right now, once for each request. */
  readonly #making: Bound[] = []

  /** Binds the tokens whose folders exist by now. */
  constructor({ access, host, onFault }: { access: AccessFile; host: Host; onFault: OnFault }) {
    this.#access = access
    this.#host = host
    try {
      for (const token of access.read().tokens)
        if (token.folder !== '/' && token.folderId === undefined) this.#bind(token)
    } catch (error) {
      onFault('binding tokens to their folders', error)
    }
  }

  /** Undefined for a token for the whole drive. */
  of(token: Bound): FolderBinding | undefined {
    if (token.folder === '/') return undefined
    let known = token
    const current = (): Bound => (known = this.#access.read().tokens.find(({ id }) => id === token.id) ?? known)
    return {
      check: () => {
        const found = this.#found(token)
        if (!found || found.id === known.folderId || found.id === current().folderId) return
        if (known.folderId === undefined) return this.#bind(known)
        if (this.#making.some((other) => isForSameFolder(known, other))) return
        throw fail(
          'EACCES',
          'the folder of this token has been replaced, or merged with another one; create a new token with dfs token create',
        )
      },
      making: async (path, mkdir) => {
        if (!absolute(path).equals(absolute(token.folder)) || this.#found(token)) return mkdir()
        const maker = current()
        this.#making.push(maker)
        try {
          await mkdir()
          this.#bind(maker)
        } finally {
          this.#making.splice(this.#making.indexOf(maker), 1)
        }
      },
    }
  }

  /** Whether a token is limited to this folder. */
  isNeeded(path: Buffer): boolean {
    return this.#access.read().tokens.some(({ folder }) => folder === path.toString().replace(/\/$/, ''))
  }

  #found({ folder }: Bound): ReturnType<typeof identityAt> {
    const { drive } = this.#host
    return drive instanceof PathApi ? identityAt(drive.tree, folder) : undefined
  }

  /** Binds the token, and all others for the same folder, such as its sessions, to the folder that is at its path now. */
  #bind(token: Bound): void {
    const found = this.#found(token)
    if (!found?.isDirectory) return
    this.#access.update(({ tokens }) => {
      for (const other of tokens) if (isForSameFolder(token, other)) other.folderId = found.id
    })
  }
}

function isForSameFolder(a: Bound, b: Bound): boolean {
  return a.folder === b.folder && a.folderId === b.folderId
}

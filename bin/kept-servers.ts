/**
 * Decides which servers a daemon starts. One that a command has turned on comes back as long as somebody can log in to it.
 * One that a command has turned off stays off, until the user asks for it again.
 */
import { SERVERS, type HttpRequest, type ServerKind } from '../lib/client/http-request.js'
import type { AccessFile } from '../lib/gateway/access-file.js'
import { listTokens, type Token } from '../lib/gateway/tokens.js'
import { isMarkedOff, markOff, unmarkOff } from '../lib/service/servers-off.js'

const ADMITS: Record<ServerKind, (token: Token) => boolean> = {
  http: ({ kind }) => kind === undefined || kind === 'session',
  s3: ({ kind }) => kind === 's3',
  webdav: ({ kind }) => kind === undefined,
}

const kindOf = ({ kind = 'http' }: HttpRequest): ServerKind => kind

export class KeptServers {
  readonly #access: AccessFile
  readonly #ordered: readonly HttpRequest[]
  readonly #onFault: (what: string, error: unknown) => void

  /** `ordered`: the servers of the daemon's options. */
  constructor(access: AccessFile, ordered: readonly HttpRequest[], onFault: (what: string, error: unknown) => void) {
    this.#access = access
    this.#ordered = ordered
    this.#onFault = onFault
  }

  /** The servers of the options that are to start. `isRepeated`: a supervisor or a service has given the options again. */
  ordered(isRepeated: boolean): HttpRequest[] {
    const { store } = this.#access
    if (!isRepeated) unmarkOff(store, this.#ordered.map(kindOf))
    return this.#ordered.filter((request) => !isMarkedOff(store, kindOf(request)))
  }

  /** The servers that commands have turned on, and that have users. */
  needed(): HttpRequest[] {
    try {
      const { kept = {}, http } = this.#access.read()
      const tokens = listTokens(this.#access)
      // An older dfs turns HTTP off without changing `kept`.
      const kinds = SERVERS.filter((kind) => tokens.some(ADMITS[kind]) && (kind !== 'http' || http?.isOn))
      return kinds.flatMap((kind) => kept[kind] ?? [])
    } catch (error) {
      this.#onFault('reading which servers were on', error)
      return []
    }
  }

  turnedOn(request: HttpRequest): void {
    const kind = kindOf(request)
    // `dfs web` starts a server for this machine alone, which must not bring back one that others can reach.
    const isAsOrdered = this.#ordered.some(
      (one) => kindOf(one) === kind && one.address === request.address && one.publicUrl === request.publicUrl,
    )
    try {
      if (isAsOrdered) unmarkOff(this.#access.store, [kind])
      this.#access.update((records) => {
        records.kept = { ...records.kept, [kind]: request }
      })
    } catch (error) {
      // The server is still useful when the disk is full.
      this.#onFault('saving the address of a server', error)
    }
  }

  /** Throws if that cannot be saved, because the server would then come back. */
  turnedOff(kind: ServerKind): void {
    if (this.#ordered.some((request) => kindOf(request) === kind)) markOff(this.#access.store, kind)
    if (this.#access.read().kept?.[kind])
      this.#access.update(({ kept }) => {
        delete kept?.[kind]
      })
  }
}

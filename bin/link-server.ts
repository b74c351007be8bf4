/** Keeps links working across restarts: while any exist, the daemon serves HTTP again as it last did. */
import type { HttpRequest, ServerSettings } from '../lib/client/http-request.js'
import type { AccessFile } from '../lib/gateway/access-file.js'
import { isWorking } from '../lib/gateway/shares.js'

export class LinkServer {
  readonly #access: AccessFile
  readonly #onFault: (what: string, error: unknown) => void
  #warning: string | undefined

  constructor(access: AccessFile, onFault: (what: string, error: unknown) => void) {
    this.#access = access
    this.#onFault = onFault
  }

  get warnings(): string[] {
    return this.#warning ? [this.#warning] : []
  }

  /** Calls `start` if links need the server. A failure becomes a warning, because the drive is usable without it. */
  async resume(start: (request: HttpRequest) => Promise<unknown>): Promise<void> {
    try {
      const { shares, http } = this.#access.read()
      const { isOn, ...request } = http ?? { isOn: false, address: null }
      if (isOn && shares.some(isWorking)) await start(request)
    } catch (error) {
      this.#onFault('serving share links', error)
      this.#warning = `share links do not work because the HTTP server failed to start (${(error as Error).message}); try again with dfs http on`
    }
  }

  started(address: string, settings: ServerSettings): void {
    this.#warning = undefined
    const http = { ...settings, address, isOn: true }
    try {
      if (JSON.stringify(http) !== JSON.stringify(this.#access.read().http))
        this.#access.update((records) => {
          records.http = http
        })
    } catch (error) {
      // The server is still useful when the disk is full.
      this.#onFault('saving the address of the HTTP server', error)
    }
  }

  turnedOff(): void {
    this.#warning = undefined
    if (this.#access.read().http?.isOn)
      this.#access.update(({ http }) => {
        http!.isOn = false
      })
  }
}

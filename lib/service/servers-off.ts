/**
 * Remembers which servers the user has turned off although the daemon's options turn them on, so that a restart with the
 * same options leaves them off. The marks are empty files, which `dfs service install` can remove without the passphrase.
 */
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { SERVERS, type ServerKind } from '../client/http-request.js'
import { fsyncPath } from '../util/fsync-path.js'
import { rmSync, writeFileSync } from '../util/store-fs.js'

export function offMark(kind: ServerKind): string {
  return `${kind}.off`
}

export function isMarkedOff(store: string, kind: ServerKind): boolean {
  return existsSync(join(store, offMark(kind)))
}

export function markOff(store: string, kind: ServerKind): void {
  writeFileSync(join(store, offMark(kind)), '', { mode: 0o600 })
  fsyncPath(store)
}

/** Returns whether there was a mark. */
export function unmarkOff(store: string, kinds: readonly ServerKind[] = SERVERS): boolean {
  const marked = kinds.filter((kind) => isMarkedOff(store, kind))
  for (const kind of marked) rmSync(join(store, offMark(kind)), { force: true })
  return marked.length > 0
}

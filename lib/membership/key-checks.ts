/** Verifies copies of keys, and keeps track of whether the drive has a checked copy of a full key. */
import type { KeyCheck } from '../api/keys.js'
import type { Timers } from '../clock.js'
import { isDfsError, NO_MAJORITY } from '../errors.js'
import { delay } from '../util/wait.js'
import type { KeyIdentifier } from './member-keys.js'

/** The parts of a device that can read the drive. */
export interface KeyRecordHost {
  readonly keys: { readonly canWrite: boolean }
  readonly clock: { nowMs(): number }
  readonly timers: Timers
  readonly engine: { readonly answersSoon: boolean }
  readonly journal: { check(): void }
  readonly settings: { readonly checkedKeys: string[]; setKeyChecked(id: string, nowMs: number): void }
  sync(): Promise<void>
}

/** A store that was opened for this command is still connecting to its quorum. */
const QUORUM_MS = 10_000
const POLL_MS = 50

const REMINDER =
  'no copy of the key has been checked yet, and you need one to recover the drive if all devices are lost. ' +
  'Print one with `dfs key --print`, then type it into `dfs key --check`'

/** See DriveApi.checkKey. A storage device has no `host`. */
export async function checkKey(text: string, identifier: KeyIdentifier, host?: KeyRecordHost): Promise<KeyCheck> {
  const { id, kind } = identifier.identifyKey(text)
  if (kind !== 'full') return { kind, isRecorded: false }
  const whyNotRecorded = await record(id, host)
  return whyNotRecorded === undefined ? { kind, isRecorded: true } : { kind, isRecorded: false, whyNotRecorded }
}

/** The suggestion for the status, if one is due. Only a device that can record a check shows it. */
export function keyReminders(identifier: KeyIdentifier, host: Pick<KeyRecordHost, 'keys' | 'settings'>): string[] {
  return host.keys.canWrite && !isKeyChecked(identifier, host) ? [REMINDER] : []
}

export function isKeyChecked(identifier: KeyIdentifier, { settings }: Pick<KeyRecordHost, 'settings'>): boolean {
  return settings.checkedKeys.some((id) => identifier.isKeyValid(id))
}

/** Returns the reason if the check cannot be recorded. */
async function record(id: string, host: KeyRecordHost | undefined): Promise<string | undefined> {
  if (host?.settings.checkedKeys.includes(id)) return undefined
  if (!host?.keys.canWrite) return 'this device cannot change the drive; repeat the check on a device with the full key'
  for (let waitedMs = 0; !host.engine.answersSoon; waitedMs += POLL_MS) {
    if (waitedMs >= QUORUM_MS) return NO_MAJORITY
    await delay(host.timers, POLL_MS)
  }
  try {
    host.journal.check()
    host.settings.setKeyChecked(id, host.clock.nowMs())
    await host.sync()
    return undefined
  } catch (error) {
    if (isDfsError(error)) return error.message
    throw error
  }
}

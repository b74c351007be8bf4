/** Chooses how to protect the key of a new store, if the user has not said so. */
import type { Config } from '../lib/config.js'
import { hasLocalDisplay, whyNoKeyring } from '../lib/keys/keyring.js'
import { offerPassphrase } from '../lib/keys/passphrase.js'
import { readNote } from '../lib/util/note-file.js'

const ANSWER_SECONDS = 20

export const KEYRING_IS_NEXT = 'Once `dfs key --check` has accepted your copy, dfs seals the store with your keyring.'

export type NewSeal = { by: 'keyring' } | { by: 'passphrase'; passphrase: Buffer } | { by: 'nothing' }

/** Whether dfs may use the keyring by itself. sudo passes a display on, but not the session's bus. */
export function isOnDesktop({ isNode }: Pick<Config, 'isNode'>): boolean {
  return hasLocalDisplay() && !process.env.SUDO_USER && process.geteuid!() !== 0 && !isNode
}

export async function chooseSeal(config: Config): Promise<NewSeal> {
  const obstacle = isOnDesktop(config) && (await whyNoKeyring())
  if (obstacle === undefined) return { by: 'keyring' }
  if (!process.stdin.isTTY || !process.stdout.isTTY || !isInForeground()) return { by: 'nothing' }
  if (obstacle) process.stderr.write(`dfs cannot seal the store with a keyring, because ${obstacle}.\n`)
  process.stderr.write(`Without a passphrase, anyone who copies ${config.store} can read the drive.\n`)
  const prompt = `New passphrase (for none, press Enter or wait ${ANSWER_SECONDS} seconds): `
  const passphrase = await offerPassphrase(prompt, ANSWER_SECONDS * 1000)
  if (passphrase) return { by: 'passphrase', passphrase }
  process.stderr.write('No passphrase was set. You can set one later with `dfs passphrase`.\n')
  return { by: 'nothing' }
}

/** A background job that touches its terminal is stopped. proc_pid_stat(5): `pgrp` and `tpgid`. */
function isInForeground(): boolean {
  const stat = readNote('/proc/self/stat')
  const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ')
  return fields[2] === fields[5]
}

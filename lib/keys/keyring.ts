/**
 * The desktop's keyring, through secret-tool(1), libsecret's client of the Secret Service. Each sealed store has one
 * item there. The client is a process of its own, so a dialog that nobody answers can be abandoned.
 */
import { createHash } from 'node:crypto'
import { once } from 'node:events'
import { fail, type DfsError } from '../errors.js'
import { findProgram, startProgram } from '../util/start-program.js'

const CLIENT = 'secret-tool'
/** Not `application dfs`: lookups match subsets, and passphrase commands of users look for that. */
const ATTRIBUTE = 'dfs-store'
const ANSWER_MS = 10_000
/** For a person to answer the keyring's dialog. */
const DIALOG_MS = 120_000
const MAX_OUTPUT_CHARS = 64 * 1024

/** `why` is a whole clause. */
export type Lookup = { state: 'found'; secret: Buffer } | { state: 'locked' | 'missing' | 'unavailable'; why: string }

/** An id comes from a key file and becomes an argument, so nothing else may pass. */
export function isKeyringId(id: unknown): id is string {
  return typeof id === 'string' && /^[0-9a-f]{32}$/.test(id)
}

/** An item is named after its secret, so an item that was changed counts as missing, and the drive's key takes over. */
export function keyringIdFor(secret: Buffer | string): string {
  return createHash('sha256').update(secret).digest('hex').slice(0, 32)
}

/** Never opens a dialog. */
export async function findSecret(id: string, env = process.env): Promise<Lookup> {
  const { output, failure } = await ask(['search', ATTRIBUTE, id], { env, timeoutMs: ANSWER_MS })
  if (failure !== undefined) return { state: 'unavailable', why: failure }
  const secret = /^secret = ([0-9a-f]{64})$/m.exec(output)?.[1]
  if (secret !== undefined && keyringIdFor(secret) === id) return { state: 'found', secret: Buffer.from(secret) }
  return /^\[/m.test(output) && !/^secret = /m.test(output)
    ? { state: 'locked', why: 'the keyring is locked' }
    : { state: 'missing', why: "the keyring does not have this store's secret" }
}

/** Lets the keyring ask for its password. Some keyrings hide their items while they are locked. */
export async function unlockSecret(id: string): Promise<Lookup> {
  await ask(['lookup', ATTRIBUTE, id], { env: process.env, timeoutMs: DIALOG_MS })
  return findSecret(id)
}

/** Opens the keyring's dialog only if the user can see it, and so not over ssh or from cron. */
export async function findOrUnlockSecret(id: string): Promise<Lookup> {
  const found = await findSecret(id)
  return (found.state === 'locked' || found.state === 'missing') && hasLocalDisplay() ? unlockSecret(id) : found
}

/** `ssh -X` gives a display with a host name. */
export function hasLocalDisplay(): boolean {
  return Boolean(process.env.WAYLAND_DISPLAY || process.env.DISPLAY?.startsWith(':'))
}

/** Undefined if a keyring answers, locked or not. */
export async function whyNoKeyring(): Promise<string | undefined> {
  const found = await findSecret('0'.repeat(32))
  return found.state === 'unavailable' ? found.why : undefined
}

/** `secret` is 64 hex digits. Throws EIO unless the keyring gives it back afterwards. */
export async function saveSecret(secret: Buffer, label: string): Promise<void> {
  const id = keyringIdFor(secret)
  const options = { env: process.env, timeoutMs: DIALOG_MS, input: secret }
  const { failure } = await ask(['store', `--label=${label}`, ATTRIBUTE, id], options)
  if (failure !== undefined || (await findSecret(id)).state !== 'found')
    throw fail('EIO', `cannot use the keyring: ${failure ?? 'it has not kept the secret'}`)
}

/** The passphrase of a key file that the keyring has sealed. `otherwise` can supply a key of the drive instead. */
export async function keyringSecret(id: string, otherwise?: () => Promise<Buffer>): Promise<Buffer> {
  const found = await (otherwise ? findSecret(id) : findOrUnlockSecret(id))
  if (found.state === 'found') return found.secret
  if (otherwise) return otherwise()
  throw keyringRefusal(found)
}

export function keyringRefusal({ state, why }: Exclude<Lookup, { state: 'found' }>): DfsError {
  const remedy = {
    locked: "unlock it, or give the drive's key with --passphrase-file FILE",
    missing:
      "give the drive's key with --passphrase-file FILE, and run dfs passphrase --keyring with it to seal the store again",
    unavailable: "run the command on your desktop, or give the drive's key with --passphrase-file FILE",
  }[state]
  return fail('PASSPHRASE_NEEDED', `the store is sealed with the keyring, but ${why}; ${remedy}`)
}

async function ask(
  args: string[],
  { env, timeoutMs, input }: { env: NodeJS.ProcessEnv; timeoutMs: number; input?: Buffer },
): Promise<{ output: string; failure?: string }> {
  // Without either, libsecret would try to launch a bus and a keyring of its own.
  if (!env.DBUS_SESSION_BUS_ADDRESS && !env.XDG_RUNTIME_DIR) return { output: '', failure: 'there is no session bus' }
  if (!findProgram(CLIENT, env))
    return { output: '', failure: `${CLIENT} is not installed (it is in the package libsecret-tools)` }
  const child = startProgram(CLIENT, args, {
    // The label is UTF-8, whatever the locale is.
    env: { ...env, LC_ALL: 'C.UTF-8' },
    timeout: timeoutMs,
    killSignal: 'SIGKILL',
  })
  const said = { stdout: '', stderr: '' }
  for (const name of ['stdout', 'stderr'] as const)
    child[name]!.setEncoding('utf8').on('data', (text: string) => {
      if (said[name].length < MAX_OUTPUT_CHARS) said[name] += text
    })
  // If it ends before it reads, its exit code says why.
  child.stdin!.on('error', () => {}).end(input)
  const [code] = await once(child, 'close').catch((error: Error) => ((said.stderr = error.message), [-1]))
  if (code === 0) return { output: said.stdout }
  const detail = child.killed ? 'no answer in time' : said.stderr.trim().split('\n').at(-1)!.replace(`${CLIENT}: `, '')
  return { output: '', failure: `the keyring is not available (${detail.replaceAll(';', ',') || `exit code ${code}`})` }
}

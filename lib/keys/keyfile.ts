/**
 * The key file of a store: the drive's key and the device's identity, in JSON,
 * sealed under a passphrase if there is one. docs/internals/formats.md, "Key file".
 *
 * 0600 in a 0700 directory, and refused otherwise. Always replaced as a whole
 * (temporary file, fsync, rename, fsync of the directory), so that a crash
 * leaves the old or the new one. Commands and the daemon change it under one lock.
 */
import { constants } from 'node:fs'
import { mkdir, type FileHandle } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import sodium from 'sodium-native'
import { codeOf, fail, isDfsError, isFullError } from '../errors.js'
import { addNotes } from '../faults/damage-file.js'
import {
  ARGON2_MEMORY_BYTES, ARGON2_PASSES, MAX_ARGON2_MEMORY_BYTES, MAX_ARGON2_PASSES, MAX_KEY_FILE_BYTES
} from '../limits.js'
import { needsSealedSalts, withSealedSalts } from '../migrations/plain-salts.js'
import { withFileLock } from '../util/file-lock.js'
import { checkJson, withChecksum } from './checked-json.js'
import { DriveKeys } from './derive.js'
import { anotherDevice, deviceFromSeed, deviceSeed, type Device } from './device.js'
import { isKeyringId, keyringSecret } from './keyring.js'
import { rescueAdvice } from './lost-key.js'
import { normalPassphrase, passphraseForms } from './passphrase-forms.js'
import { areBoxes, boxesFor, fileKeyFor, hasOwnBox, openWithKey, ownersOf, type Boxes } from './recovery-boxes.js'
import { openSalt, saltKeys, sealSalt, type SaltKeys } from './sealed-salts.js'
import { open, rename, rm } from '../util/store-fs.js'

/** Earlier versions have no checksum and no `keyring`. */
const VERSION = 4
const SALT_BYTES = 16
const NONCE_BYTES = 24
const TAG_BYTES = 16
const ALGORITHM = 'argon2id13'

export interface KeyFileContents {
  keys: DriveKeys
  device: Device
  /** Whether a passphrase was needed. */
  isSealed: boolean
}

/** What one Argon2id costs. Stored in the file. */
export interface PassphraseCost { passes: number; memoryBytes: number }

/** For a passphrase that is a random key, where stretching would gain nothing. */
export const NO_STRETCHING: PassphraseCost = { passes: 1, memoryBytes: 8192 }

interface Kdf { algorithm: string; passes: number; memoryBytes: number; salt: string; publicKey?: string }
interface Secrets { key: string; deviceSeed: string }
interface KeyFile {
  format: 'dfs-key-file'
  version: number
  /** Hex. Not secret: every log entry names it. Outside of the sealed part, so that a new one needs no passphrase. */
  incarnation: string
  /** The store went on as another device, so many times: what the keys of these follow from (anotherDevice), hex. */
  another?: string[]
  /** With a passphrase, these salts are sealed to `kdf.publicKey`. They follow any that an older dfs has left in `another`. */
  sealedAnother?: string[]
  /** Without a passphrase. */
  secrets?: Secrets
  kdf?: Kdf
  /** base64 of nonce || XChaCha20-Poly1305 of the secrets' JSON. */
  sealed?: string
  /** The key of `sealed`, for the keys of the drive. */
  recovery?: Boxes
  /** The passphrase is in the desktop's keyring, under this id. */
  keyring?: string
  /** Not sealed yet: the keyring seals it once the user has checked a copy of the key. */
  awaitsKeyring?: boolean
}

/**
 * Makes the key file at `path` and, if need be, its directory. STORE_EXISTS if there is one.
 * The passphrase (1 or more bytes) counts as a person reads it (passphrase-forms.ts); the caller wipes it.
 */
export async function createKeyFile(path: string, { keys, device, passphrase, cost }: {
  keys: DriveKeys
  device: Device
  passphrase?: Buffer
  cost?: PassphraseCost
}): Promise<void> {
  const dir = dirname(path)
  await mkdir(dir, { recursive: true, mode: 0o700 })
  const existing = await open(path, constants.O_RDONLY | constants.O_NOFOLLOW).catch(() => undefined)
  if (existing) {
    await existing.close()
    throw fail('STORE_EXISTS', `the key file ${path} already exists`)
  }
  const secrets: Secrets = { key: keys.capability(), deviceSeed: deviceSeed(device).toString('hex') }
  const head = { format: 'dfs-key-file', version: VERSION, incarnation: device.incarnation.toString('hex') } as const
  await writeKeyFile(path, { ...head, ...await pack(secrets, passphrase, cost, []) })
}

/**
 * Opens a key file. `passphrase` is asked once, and only if the file is sealed and the keyring does not open it; what it gives is wiped.
 * STORE_MISSING, EACCES (readable by others: says which chmod to run), PASSPHRASE_NEEDED (sealed, and no way to ask),
 * PASSPHRASE_WRONG, STORE_NEWER, STORE_DAMAGED. A sealed file of an older dfs is brought up to date if it can be written.
 */
export async function openKeyFile(path: string, options: { passphrase?: () => Promise<Buffer> } = {}): Promise<KeyFileContents> {
  const { file, state } = await checkKeyFile(path)
  const { secrets, opener, fileKey } = await unpack(file, path, options.passphrase)
  const incarnation = hex(file.incarnation, 16, path)
  const seed = hex(secrets.deviceSeed, 32, path)
  try {
    let device = deviceFromSeed(seed, incarnation)
    const first = device
    for (const salt of saltsIn(file, path, opener)) device = anotherDevice(device, hex(salt, SALT_BYTES, path), incarnation)
    const keys = keysOf(secrets, path)
    // A full or read-only disk must not keep the store from opening. The next opening tries again.
    if (state !== 'intact') await rewrite(path, (now) => now).catch(() => {})
    if (state === 'corrected') process.emitWarning(`a flipped bit in the key file ${path} was corrected; the disk or the memory of this machine may be failing`)
    if (opener && needsSealedSalts(file, opener.publicKey)) {
      await rewrite(path, (now) => now.sealed === file.sealed ? withSealedSalts(now, opener.publicKey, sealSalt) : now).catch(() => {})
    }
    if (fileKey && !hasOwnBox(file.recovery, first, fileKey)) {
      await rewrite(path, (now) => now.sealed === file.sealed ? { ...now, recovery: boxesFor(fileKey, [first.publicKey]) } : now).catch(() => {})
    }
    return { keys, device, isSealed: file.sealed !== undefined }
  } finally {
    sodium.sodium_memzero(seed)
    opener?.secretKey.fill(0)
    fileKey?.fill(0)
  }
}

/** In hex, oldest first. */
function saltsIn({ another = [], sealedAnother = [] }: KeyFile, path: string, opener: SaltKeys | undefined): string[] {
  const salts = [...another, ...sealedAnother.map((box) => (opener && openSalt(box, opener)) ?? '')]
  return salts.map((salt) => hex(salt, SALT_BYTES, path).toString('hex'))
}

/** Replaces the salts of a file. They are sealed if the file is. */
function withSalts({ another: _, sealedAnother: __, ...file }: KeyFile, salts: string[]): KeyFile {
  if (salts.length === 0) return file
  if (file.sealed === undefined) return { ...file, another: salts }
  return { ...file, sealedAnother: salts.map((salt) => sealSalt(salt, file.kdf!.publicKey!)) }
}

/** Whether a passphrase is needed to open the file. Errors as openKeyFile. */
export async function isKeyFileSealed(path: string): Promise<boolean> {
  return (await readKeyFile(path)).sealed !== undefined
}

/** How the file is protected. Errors as openKeyFile. */
export async function sealOf(path: string): Promise<{ isSealed: boolean; keyring: string | undefined; awaitsKeyring: boolean }> {
  const { sealed, keyring, awaitsKeyring } = await readKeyFile(path)
  return { isSealed: sealed !== undefined, keyring, awaitsKeyring: awaitsKeyring === true && sealed === undefined }
}

/** Changes with the passphrase. Undefined if there is none, or if the keyring has it. */
export async function passphraseSalt(path: string): Promise<string | undefined> {
  const { kdf, keyring } = await readKeyFile(path)
  return keyring === undefined ? kdf?.salt : undefined
}

export async function setAwaitsKeyring(path: string, awaits: boolean): Promise<void> {
  await rewrite(path, ({ awaitsKeyring: _, ...file }) => awaits ? { ...file, awaitsKeyring: true } : file)
}

/**
 * Lets the keys with these public keys open a sealed file, and no others. Needs no passphrase. The keyring can be lost,
 * so its files also keep their earlier keys until the user has saved one of these.
 */
export async function setRecoveryKeys(path: string, device: Device, publicKeys: readonly Buffer[], isOneSaved: () => boolean): Promise<void> {
  const first = device.former?.[0] ?? device
  const change = (file: KeyFile): KeyFile => {
    const fileKey = file.sealed === undefined ? undefined : fileKeyFor(file.recovery, first)
    if (!fileKey) return file
    const earlier = file.keyring !== undefined && !isOneSaved() ? ownersOf(file.recovery) : []
    const recovery = boxesFor(fileKey, [first.publicKey, ...publicKeys, ...earlier], file.recovery)
    fileKey.fill(0)
    return { ...file, recovery }
  }
  const file = await readKeyFile(path)
  if (JSON.stringify(change(file)) !== JSON.stringify(file)) await rewrite(path, change)
}

/** The device goes on as a new incarnation (16 bytes). Needs no passphrase. */
export async function setIncarnation(path: string, incarnation: Buffer): Promise<void> {
  await rewrite(path, (file) => ({ ...file, incarnation: incarnation.toString('hex') }))
}

/**
 * The store goes on as the device that `anotherDevice` gives for `salt` (16 bytes). Needs no passphrase, but throws
 * PASSPHRASE_NEEDED if openKeyFile has not brought a sealed file up to date.
 */
export async function setAnother(path: string, salt: Buffer, incarnation: Buffer): Promise<void> {
  await rewrite(path, (file) => {
    const next = { ...file, incarnation: incarnation.toString('hex') }
    if (file.sealed === undefined) return { ...next, another: [...file.another ?? [], salt.toString('hex')] }
    const publicKey = file.kdf?.publicKey
    if (publicKey === undefined) throw fail('PASSPHRASE_NEEDED', `a new device key cannot be saved in ${path} without the passphrase; start dfs again`)
    return { ...next, sealedAnother: [...file.sealedAnother ?? [], sealSalt(salt.toString('hex'), publicKey)] }
  })
}

/**
 * Sets, changes or removes the passphrase, also while a daemon has the store open. `current` is called only if the file
 * is sealed. `next` is called once the file has opened, and returns undefined to remove the passphrase. Both results
 * are wiped. The keys that have opened the file still do, and so do `recoveryKeys`. Throws like openKeyFile, and EBUSY if another process changed the passphrase in the meantime.
 */
export async function changePassphrase(path: string, { current, next, cost, recoveryKeys = [], keyring }: {
  current?: () => Promise<Buffer>
  next: () => Promise<Buffer | undefined>
  recoveryKeys?: readonly Buffer[]
  /** The id under which `next` has saved the passphrase in the keyring. */
  keyring?: string
  cost?: PassphraseCost
}): Promise<void> {
  // Typing and key derivation take long, so they happen before the lock is taken.
  const before = await readKeyFile(path)
  const { secrets, opener, fileKey } = await unpack(before, path, current)
  fileKey?.fill(0)
  const passphrase = await next()
  const packed = await pack(secrets, passphrase, cost, [...ownersOf(fileKey && before.recovery), ...recoveryKeys]).finally(() => passphrase?.fill(0))
  await rewrite(path, ({ secrets: plain, kdf: _, sealed, recovery, keyring: __, awaitsKeyring: ___, ...head }) => {
    if (sealed !== before.sealed || JSON.stringify([plain, ownersOf(recovery)]) !== JSON.stringify([before.secrets, ownersOf(before.recovery)])) {
      throw fail('EBUSY', `another program changed the key file ${path} in the meantime; run the command again`)
    }
    return withSalts({ ...head, ...packed, ...(keyring !== undefined && { keyring }) }, saltsIn(head, path, opener))
  }).finally(() => opener?.secretKey.fill(0))
}

async function rewrite(path: string, change: (file: KeyFile) => KeyFile): Promise<void> {
  // Report a missing key file before the lock file is created beside it.
  await readKeyFile(path)
  await withFileLock(`${path}-lock.db`, async () => {
    const { file, state } = await checkKeyFile(path)
    await writeKeyFile(path, change(file))
    if (state === 'corrected') addNotes(join(dirname(path), 'index.db'), 'keys')
  })
}

async function pack(secrets: Secrets, passphrase: Buffer | undefined, cost: PassphraseCost | undefined, recoveryKeys: readonly Buffer[]): Promise<Pick<KeyFile, 'secrets' | 'kdf' | 'sealed' | 'recovery'>> {
  if (!passphrase) return { secrets }
  if (passphrase.length === 0) throw fail('PASSPHRASE_WRONG', 'the passphrase is empty')
  const salt = Buffer.alloc(SALT_BYTES)
  sodium.randombytes_buf(salt)
  const kdf = checkCost({
    algorithm: ALGORITHM,
    passes: cost?.passes ?? ARGON2_PASSES,
    memoryBytes: cost?.memoryBytes ?? ARGON2_MEMORY_BYTES,
    salt: salt.toString('base64')
  })
  const normal = normalPassphrase(passphrase)
  const key = await stretch(normal, kdf)
  sodium.sodium_memzero(normal)
  const plain = Buffer.from(JSON.stringify(secrets))
  const sealed = Buffer.alloc(NONCE_BYTES + plain.length + TAG_BYTES)
  const nonce = sealed.subarray(0, NONCE_BYTES)
  sodium.randombytes_buf(nonce)
  sodium.crypto_aead_xchacha20poly1305_ietf_encrypt(sealed.subarray(NONCE_BYTES), plain, associated(kdf), null, nonce, key)
  const { publicKey, secretKey } = saltKeys(key)
  const first = deviceFromSeed(Buffer.from(secrets.deviceSeed, 'hex'), Buffer.alloc(16))
  const recovery = boxesFor(key, [first.publicKey, ...recoveryKeys])
  for (const secret of [key, plain, secretKey, first.secretKey]) sodium.sodium_memzero(secret)
  return { kdf: { ...kdf, publicKey }, sealed: sealed.toString('base64'), recovery }
}

async function unpack(file: KeyFile, path: string, ask?: () => Promise<Buffer>): Promise<{ secrets: Secrets; opener: SaltKeys | undefined; fileKey?: Buffer }> {
  if (file.sealed === undefined) {
    if (!isSecrets(file.secrets)) throw damaged(path)
    return { secrets: file.secrets, opener: undefined }
  }
  if (!file.kdf) throw damaged(path)
  const kdf = checkCost(file.kdf)
  const sealed = Buffer.from(file.sealed, 'base64')
  if (sealed.length < NONCE_BYTES + TAG_BYTES) throw damaged(path)
  if (!ask && file.keyring === undefined) throw fail('PASSPHRASE_NEEDED', `the key file ${path} is encrypted and requires a passphrase`)
  const passphrase = await (file.keyring === undefined ? ask!() : keyringSecret(file.keyring, ask))
  const forms = passphraseForms(passphrase)
  const boxed = openWithKey(file.recovery, passphrase)
  sodium.sodium_memzero(passphrase)
  const plain = Buffer.alloc(sealed.length - NONCE_BYTES - TAG_BYTES)
  let fileKey = boxed instanceof Buffer ? unseal(plain, sealed, boxed, kdf) : undefined
  try {
    for (const form of forms) fileKey ??= unseal(plain, sealed, await stretch(form, kdf), kdf)
    if (!fileKey && boxed === 'other-key') throw fail('PASSPHRASE_WRONG', `this key does not open the key file ${path}; use a valid key of this drive that gives at least the access of this device, or see --from-store in dfs help join`)
    if (!fileKey && file.keyring !== undefined) throw fail('PASSPHRASE_WRONG', `the key file ${path} is sealed with the keyring, and has no passphrase; unlock the keyring, or give the key of the drive`)
    if (!fileKey) throw fail('PASSPHRASE_WRONG', `wrong passphrase for the key file ${path}`)
  } finally {
    for (const form of forms) sodium.sodium_memzero(form)
  }
  try {
    const secrets = JSON.parse(plain.toString('utf8')) as unknown
    if (!isSecrets(secrets)) throw damaged(path)
    return { secrets, opener: saltKeys(fileKey), fileKey }
  } finally {
    sodium.sodium_memzero(plain)
  }
}

/** Into `plain`. Returns `key` if it fits, and wipes it otherwise. */
function unseal(plain: Buffer, sealed: Buffer, key: Buffer, kdf: Kdf): Buffer | undefined {
  try {
    sodium.crypto_aead_xchacha20poly1305_ietf_decrypt(plain, null, sealed.subarray(NONCE_BYTES), associated(kdf), sealed.subarray(0, NONCE_BYTES), key)
    return key
  } catch {
    sodium.sodium_memzero(key)
    return undefined
  }
}

async function stretch(passphrase: Buffer, kdf: Kdf): Promise<Buffer> {
  const key = Buffer.alloc(32)
  try {
    await sodium.crypto_pwhash_async(key, passphrase, Buffer.from(kdf.salt, 'base64'), kdf.passes, kdf.memoryBytes, sodium.crypto_pwhash_ALG_ARGON2ID13)
  } catch (e) {
    throw fail('STORE_DAMAGED', `cannot derive a key from the passphrase; make sure that ${Math.ceil(kdf.memoryBytes / 1048576)} MiB of memory is free`, e)
  }
  return key
}

/** A planted file must not make us spend all memory, or an hour. */
function checkCost(kdf: Kdf): Kdf {
  const { algorithm, passes, memoryBytes, salt } = kdf
  if (algorithm !== ALGORITHM) throw fail('STORE_NEWER', `the key file uses ${JSON.stringify(algorithm)}, which this version of dfs does not support; upgrade dfs`)
  if (!Number.isSafeInteger(passes) || passes < 1 || passes > MAX_ARGON2_PASSES ||
      !Number.isSafeInteger(memoryBytes) || memoryBytes < sodium.crypto_pwhash_MEMLIMIT_MIN || memoryBytes > MAX_ARGON2_MEMORY_BYTES ||
      typeof salt !== 'string' || Buffer.from(salt, 'base64').length !== SALT_BYTES) {
    throw fail('STORE_DAMAGED', 'the key file has invalid key derivation parameters')
  }
  return { algorithm, passes, memoryBytes, salt }
}

/** The same in all versions of the file. */
function associated(kdf: Kdf): Buffer {
  return Buffer.from(`dfs-key-file 1 ${kdf.algorithm} ${kdf.passes} ${kdf.memoryBytes} ${kdf.salt}`)
}

async function readKeyFile(path: string): Promise<KeyFile> {
  return (await checkKeyFile(path)).file
}

async function checkKeyFile(path: string): Promise<{ file: KeyFile; state: 'intact' | 'corrected' | 'unchecked' }> {
  let handle: FileHandle
  try {
    handle = await open(path, constants.O_RDONLY | constants.O_NOFOLLOW)
  } catch (e) {
    const code = (e as NodeJS.ErrnoException).code
    if (code === 'ENOENT' || code === 'ENOTDIR') throw fail('STORE_MISSING', `the key file ${path} does not exist`, e)
    throw fail('EACCES', `cannot open the key file ${path} (${code ?? String(e)})`, e)
  }
  let bytes: Buffer
  try {
    const stat = await handle.stat()
    if (!stat.isFile() || stat.size > MAX_KEY_FILE_BYTES) throw damaged(path)
    if ((stat.mode & 0o077) !== 0) throw fail('EACCES', `other users have access to the key file; run: chmod 600 ${path}`)
    bytes = await handle.readFile()
  } finally {
    await handle.close()
  }
  const checked = checkJson(bytes)
  if (checked.state === 'damaged') throw damaged(path)
  let file: Partial<KeyFile> & { checksum?: unknown }
  try {
    file = JSON.parse(checked.text) as Partial<KeyFile>
  } catch (e) {
    throw damaged(path, e)
  }
  if (file === null || typeof file !== 'object' || file.format !== 'dfs-key-file' || typeof file.version !== 'number') throw damaged(path)
  if (file.version > VERSION) throw fail('STORE_NEWER', `the key file has format ${file.version}, but this version of dfs supports only up to ${VERSION}; upgrade dfs`)
  if (typeof file.incarnation !== 'string' || (file.sealed !== undefined && typeof file.sealed !== 'string') || (file.kdf !== undefined && (file.kdf === null || typeof file.kdf !== 'object'))) throw damaged(path)
  for (const salts of [file.another, file.sealedAnother]) {
    if (salts !== undefined && !(Array.isArray(salts) && salts.every((salt) => typeof salt === 'string'))) throw damaged(path)
  }
  if (file.keyring !== undefined && !isKeyringId(file.keyring)) throw damaged(path)
  // The passphrase still opens a file with damaged boxes, and opening it writes new ones.
  if (!areBoxes(file.recovery)) delete file.recovery
  // A program has reformatted the file.
  delete file.checksum
  return { file: file as KeyFile, state: checked.state }
}

async function writeKeyFile(path: string, file: KeyFile): Promise<void> {
  const temporary = `${path}.new`
  await rm(temporary, { force: true })
  try {
    const handle = await open(temporary, constants.O_WRONLY | constants.O_CREAT | constants.O_EXCL, 0o600)
    try {
      await handle.writeFile(withChecksum({ ...file, version: VERSION }))
      await handle.sync()
    } finally {
      await handle.close()
    }
    await rename(temporary, path)
  } catch (e) {
    await rm(temporary, { force: true }).catch(() => undefined)
    throw fail(isFullError(e) ? 'ENOSPC' : 'EIO', `cannot write the key file ${path} (${codeOf(e)})`, e)
  }
  const dir = await open(dirname(path), constants.O_RDONLY)
  try {
    await dir.sync()
  } finally {
    await dir.close()
  }
}

function keysOf(secrets: Secrets, path: string): DriveKeys {
  try {
    return DriveKeys.fromCapability(secrets.key)
  } catch (e) {
    throw isDfsError(e, 'KEY_INVALID') ? fail('STORE_DAMAGED', `the key in ${path} is not valid: ${e.message}`, e) : e
  }
}

function isSecrets(value: unknown): value is Secrets {
  const s = value as Partial<Secrets> | null | undefined
  return typeof s === 'object' && s !== null && typeof s.key === 'string' && typeof s.deviceSeed === 'string'
}

function hex(text: string, bytes: number, path: string): Buffer {
  if (!/^[0-9a-f]*$/.test(text) || text.length !== bytes * 2) throw damaged(path)
  const out = Buffer.alloc(bytes)
  out.write(text, 'hex')
  return out
}

function damaged(path: string, cause?: unknown) {
  return fail('STORE_DAMAGED', `the key file ${path} is damaged; ${rescueAdvice(dirname(path))}`, cause)
}

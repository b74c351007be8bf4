/**
 * Releases up to 1.0 left the salts of a key file readable although it had a passphrase, and wrote no public key to
 * seal them to. That key is derived from the passphrase, so the migration runs when the file is unlocked.
 */

/** The fields of a sealed key file that the migration reads or changes. */
interface SealedKeyFile {
  another?: string[]
  sealedAnother?: string[]
  kdf?: { publicKey?: string }
}

/** `publicKey` is the one that the passphrase gives. */
export function needsSealedSalts(file: SealedKeyFile, publicKey: string): boolean {
  return file.another !== undefined || file.kdf?.publicKey !== publicKey
}

/** Returns the file with its public key, and with the readable salts sealed. They precede those that were sealed. */
export function withSealedSalts<File extends SealedKeyFile>(
  file: File,
  publicKey: string,
  seal: (salt: string, publicKey: string) => string,
): File {
  const salts = [...(file.another ?? []).map((salt) => seal(salt, publicKey)), ...(file.sealedAnother ?? [])]
  return {
    ...file,
    another: undefined,
    kdf: { ...file.kdf, publicKey },
    ...(salts.length > 0 && { sealedAnother: salts }),
  }
}

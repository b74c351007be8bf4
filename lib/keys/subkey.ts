import sodium from 'sodium-native'

/** Derives a key of 32 bytes. `context` has 8 characters and names the purpose. */
export function subkey(key: Buffer, context: string): Buffer {
  const out = Buffer.alloc(32)
  sodium.crypto_kdf_derive_from_key(out, 0, Buffer.from(context, 'latin1'), key)
  return out
}

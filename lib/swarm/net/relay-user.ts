import sodium from 'sodium-native'

/** The key pair under which the holders of `proofKey` connect to a relay (relay.ts). */
export function relayUser(proofKey: Uint8Array): { publicKey: Buffer; secretKey: Buffer } {
  const seed = Buffer.alloc(32)
  sodium.crypto_generichash(seed, Buffer.from('dfs relay user 1\0'), proofKey)
  const publicKey = Buffer.alloc(32)
  const secretKey = Buffer.alloc(64)
  sodium.crypto_sign_seed_keypair(publicKey, secretKey, seed)
  return { publicKey, secretKey }
}

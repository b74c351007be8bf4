import type { SimDevice } from './device.js'

/** Makes a device leave the hashes of dropped entries out of its snapshots, as it does beside an older dfs. */
export function withoutHashes(device: SimDevice): void {
  const { replica } = device.s
  const { settings } = replica
  const [snapshot, hasBegun] = [replica.snapshot.bind(replica), settings.hasBegun.bind(settings)]
  replica.snapshot = (withChunks) => {
    settings.hasBegun = (feature) => feature !== 'hashes' && hasBegun(feature)
    const gift = snapshot(withChunks)
    settings.hasBegun = hasBegun
    return gift
  }
}

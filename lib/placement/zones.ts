/**
 * Placement compares zones byte by byte, and all versions of dfs must compute the same placement. Differences in
 * spelling are therefore removed when a zone is set, and not when it is read.
 */
import { cleanName, isSameName } from '../util/typed-name.js'

/** Returns the spelling to store for a typed zone: that of another device in the same zone, if there is one. */
export function zoneSpelling(typed: string, zonesOfOthers: readonly string[]): string {
  const zone = cleanName(typed)
  if (zone === '') return ''
  if (zonesOfOthers.includes(typed)) return typed
  return zonesOfOthers.find((other) => isSameName(other, zone)) ?? zone
}

/** Returns two zones that look like the same zone but count as different ones, if there are any. */
export function similarZones(zones: readonly string[]): [string, string] | undefined {
  for (const zone of zones) {
    const other = zones.find((one) => one !== '' && zone !== '' && one !== zone && isSameName(one, zone))
    if (other !== undefined) return [zone, other]
  }
  return undefined
}

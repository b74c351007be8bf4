/**
 * Devices sync if they have the same protocol number (docs/internals/protocol.md, "Protocol number"). A release raises
 * it if it changes a message, an op or a merge rule.
 */
export const PROTOCOL = 2

export interface Version {
  protocol: number
  /** Such as '1.2'. It is only shown to the user. */
  release: string
}

export const OWN_VERSION: Version = { protocol: PROTOCOL, release: '2.0' }

/** How another device's protocol number compares with this one's. */
export function compareVersion({ protocol }: Version): 'same' | 'older' | 'newer' {
  return protocol === PROTOCOL ? 'same' : protocol < PROTOCOL ? 'older' : 'newer'
}

/** Says which of the two devices to upgrade. `given` is the name of the other device, whose protocol number differs. */
export function mismatchText(given: string, version: Version): string {
  const name = given.replace(/\p{Cc}/gu, '?')
  const where = compareVersion(version) === 'older' ? name : 'this device'
  return `${name} runs dfs ${version.release}, which does not sync with dfs ${OWN_VERSION.release}; upgrade dfs on ${where}`
}

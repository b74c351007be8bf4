/** The list of names in a HELLO, which tells the sender's release. */

/**
 * A frozen part of the HELLO. Protocol 1 takes these names for features. Such a device accepts no membership records
 * from a peer that lacks them, and tells its user to upgrade that peer.
 */
const FROZEN_NAMES = [
  ...'append locks saves merge-2 merge-3 history snapshots repack removal grants checkpoints pause'.split(' '),
  ...'local hashes mesh relay small compare freed rivals turns release-1-0 release-1-1 release-1-2'.split(' '),
]
const RELEASE = /^release-(\d{1,4})-(\d{1,4})$/

export function announcedNames(release: string): string[] {
  return [...FROZEN_NAMES, `release-${release.replace('.', '-')}`]
}

/** The last name of a release counts. Release 0.1 announces none. */
export function releaseOf(names: readonly string[]): string {
  return names.flatMap((name) => RELEASE.exec(name)?.slice(1).join('.') ?? []).at(-1) ?? '0.1'
}

/** Removing devices and keys from a drive (docs/reference/removal.md). */
import type { OnProgress } from './basics.js'

/** On an isolated device, this id stands for all the devices and keys that its backup knew. */
export const FORMER_MEMBERS = 'former'

/** A device or a key. Both have ids of the same form. */
export interface MemberName {
  id: string
  name: string
  role: 'full' | 'read-only' | 'storage'
  isKey: boolean
}

/** What a removal would do, and what the user has to consider. */
export interface RemovalPlan {
  /** The member itself, followed by all others that do not stay. */
  removed: MemberName[]
  /** Everybody who gets the new secret, including this device. */
  staying: MemberName[]
  /** Members for which only the target vouches. They stay only if `keep` names them. */
  added: MemberName[]
  /** The files that no remaining device is known to have: how many, and the first paths. */
  onlyThere: { files: number; paths: string[] }
  /** Other consequences, and the credentials to replace, as text for people. */
  notices: string[]
}

export interface RemoveOptions {
  /** Proceed even if that accepts changes of a device that was removed earlier, or leaves no majority of voters. */
  isForced?: boolean
  /**
   * The ids of everybody who stays. Pass those that the user has confirmed, so that a member that arrives meanwhile is
   * removed too. This device always stays.
   */
  keep?: string[]
}

/** What following a device would do. Known members have the names with which they joined, which a thief cannot change. */
export interface FollowPlan {
  /** `name` is null for a device that is not known here. */
  device: { id: string; name: string | null; state: 'member' | 'removed' | 'unknown' }
  leaving: MemberName[]
  /** Removed members that would be members again. */
  returning: MemberName[]
  /** Members that this device has never heard of, under the names that the other side gives them. */
  joining: MemberName[]
  /** The ids of those that would return or join, and of the device itself unless it is a member. */
  toConfirm: string[]
}

export interface FollowOptions {
  /** `toConfirm` of the plan that the user has agreed to. */
  confirmed?: string[]
}

/** A file that only this read-only device had when a resync replaced its tree. */
export interface KeptFile {
  id: number
  /** Where it was. */
  path: Buffer
  size: number
  mtimeMs: number
}

/** The result of `recoverFiles`. Each list has the number of files, and the first of their original paths. */
export interface RecoveredFiles {
  /** The new folder, or null if there was nothing to copy. */
  folder: string | null
  files: number
  /** Not copied, because no connected device has all of their content. */
  incomplete: { files: number; paths: string[] }
  /** Copied, although the version that the removed device had edited is gone. */
  mixed: { files: number; paths: string[] }
  /** Some of the changes are missing on the storage device, or are invalid. */
  hasGap: boolean
  /** The device is set aside, and not removed. */
  isAside?: true
}

/** Present in the status from the first removal on. */
export interface MembershipStatus {
  /** The number of removals so far. */
  removals: number
  /** Set if this device has been removed. `by` is a name. */
  removed?: { by: string; atMs: number }
}

export interface MembersApi {
  /** The keys with which a device can join. */
  memberKeys(): Promise<MemberName[]>
  /** Changes nothing. Throws like `removeDevice`. */
  planRemoval(id: string, options?: RemoveOptions): Promise<RemovalPlan>
  /**
   * Removes a device or a key, and begins to encrypt with a new secret. Resolves to the members that were removed, once
   * that is durable on this device. Throws ENOENT for an unknown id, EINVAL for this device, and KEY_KIND without the
   * full key. With strong order, it throws EBUSY if there is no quorum or none would be left, unless it is forced.
   */
  removeDevice(id: string, options?: RemoveOptions): Promise<MemberName[]>
  /**
   * Copies the files that a device has sent to a storage device, and that were dropped when it was removed or set aside,
   * into a new folder. `device` is its name, or the beginning of its id. Throws ENOENT if no connected storage
   * device has any of its changes, and KEY_KIND without the full key.
   */
  recoverFiles(device: string, onProgress?: OnProgress): Promise<RecoveredFiles>
  /** The files that this device keeps outside the drive, because it cannot write to it. */
  keptFiles(): Promise<KeptFile[]>
  /** Deletes these files for good. */
  releaseKeptFiles(ids: number[]): Promise<void>
  /** Changes nothing. Throws ENOENT if the device is not on another side, and EINVAL if that side has removed this device. */
  planFollow(id: string): Promise<FollowPlan>
  /**
   * After members have removed each other: takes the side of the given device. Throws like `planFollow`, and EPERM unless
   * `confirmed` has all the ids in the plan's `toConfirm`.
   */
  followDevice(id: string, options?: FollowOptions): Promise<void>
  /**
   * On an isolated device: saves the drive in a named snapshot, and starts to resync from the devices that the backup knew.
   * Throws EINVAL if it is not isolated, ENOENT if none of them has connected, EOPNOTSUPP with a read-only key or strong
   * order, and like `createSnapshot`. A drive with etcd that has not been moved since the restore just follows its cluster
   * again, and has no `snapshot`.
   */
  rejoinDevices(onProgress?: OnProgress): Promise<{ snapshot?: string }>
}

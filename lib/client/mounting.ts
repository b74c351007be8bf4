/** What a command asks of the daemon about mounts, and what that answers. */
import type { OnlyHere, OnProgress } from '../api.js'

export interface MountRequest {
  /** Absolute, without symlinks. */
  dir: string
  /** A name that the mounter knows. */
  driver: string
  /** As after -o, split at commas. */
  options: string[]
  /** The driver was asked for: one that mounts there already with another is no match. */
  isDriverMeant?: boolean
  /** Another path to `dir`, if the daemon cannot access that before it is mounted (mount/kernel/automount.ts). */
  via?: string | undefined
  /** For a mount that replaces a dead one, whose folder cannot be listed: the files that it was hiding. */
  hidden?: Hidden | undefined
  /** For such a mount: where other file systems are mounted inside the dead one. They are unmounted with it. */
  nested?: string[]
}

export interface MountAnswer {
  dir: string
  already: boolean
  /** As it is mounted, which may be another than was asked for. */
  driver?: string
  device?: string
  hidden?: Hidden
}

/** Another mount of the same file system: a bind mount, or what a container has of it. */
export interface Copy {
  path: string
  /** Of a process that sees it, where that is not in our own mount namespace. */
  pid?: number
  command?: string
}

/** Files of the folder itself that a mount hides: the first few, and how many. */
export interface Hidden { names: string[]; count: number }

/** How a daemon that ends gives to other devices what only this one has. */
export interface LeaveOptions {
  /** How long that may take; without it, a moment. 0: it only says what that is. */
  waitMs?: number
  /** Ends the waiting, not the unmounting. */
  signal?: AbortSignal
  onProgress?: OnProgress
  /** What it waits for, and for longer than one expects. */
  onNotice?(text: string): void
}

export interface UnmountAnswer {
  /** This was the last mount, and the daemon stops now. */
  ended: boolean
  /** The folder is free, but the file system is mounted elsewhere still, where that can be seen: the daemon goes on for that. */
  heldBy?: Copy[]
  /** The daemon ends, and this is what no other device has; absent if they have all. */
  onlyHere?: OnlyHere
}

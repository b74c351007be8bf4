/** The messages between the daemon (renderer.ts) and a process that renders thumbnails (render-process.ts). */

/** 'small' is a square for a grid. 'large' is the whole picture, for a screen. */
export const SIZES = ['small', 'large'] as const
export type Size = (typeof SIZES)[number]

/** 'header': the start of a JPEG file, whose EXIF data may contain a thumbnail. */
export type Kind = 'image' | 'header' | 'heic' | 'video'

export interface Job {
  kind: Kind
  size: Size
  /** The whole file, or its start. */
  head: Buffer
  /** The end of a video that is too large to pass whole. Many cameras put the index there. */
  tail?: { offset: number; bytes: Buffer }
}

/** `picture` is in the WebP format. `problem` is shown to the user, and names no path. */
export type Outcome = { picture: Buffer } | { problem: string }

/** A file has no thumbnail, for a reason that the user may read. */
export class NoPicture extends Error {}

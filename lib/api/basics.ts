/** The types that all parts of the API share. lib/api.ts exports them. */

export type Path = string | Buffer

/** The progress of a long operation. `total` is 0 while it is unknown. */
export interface Progress {
  phase: string
  done: number
  total: number
  unit: 'bytes' | 'files' | 'chunks' | 'rows' | 'devices'
}

export type OnProgress = (p: Progress) => void

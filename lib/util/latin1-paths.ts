/** Paths as Latin-1 strings, which can be compared and split like text, and keep names that are not UTF-8 intact. */

export const latin1Of = (path: string | Buffer): string => Buffer.from(path).toString('latin1')
export const bytesOf = (path: string): Buffer => Buffer.from(path, 'latin1')
/** For messages. */
export const shown = (path: string): string => bytesOf(path).toString()

/** The size of the system's memory pages: 4 KiB, or 16 or 64 on some arm64 machines. Source: getauxval(3), AT_PAGESZ. */
import { readFileSync } from 'node:fs'

const AT_PAGESZ = 6n
const USUAL_BYTES = 4096

/** Reads the vector of pairs that the kernel gives each program. */
export function pageSizeIn(auxv: Buffer): number {
  for (let at = 0; at + 16 <= auxv.length; at += 16)
    if (auxv.readBigUInt64LE(at) === AT_PAGESZ) return Number(auxv.readBigUInt64LE(at + 8))
  return USUAL_BYTES
}

function read(): number {
  try {
    return pageSizeIn(readFileSync('/proc/self/auxv'))
  } catch {
    return USUAL_BYTES
  }
}

export const SYSTEM_PAGE_BYTES = read()

/** The system's page size: 4 KiB, or 16 or 64 KiB on some arm64 machines. Source: getauxval(3), AT_PAGESZ. */
import { readFileSync } from 'node:fs'

const AT_PAGESZ = 6n
const USUAL_BYTES = 4096

/** Finds the page size in the auxiliary vector, the key-value pairs that the kernel passes to each program. */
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

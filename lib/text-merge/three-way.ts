import { isUtf8 } from 'node:buffer'
import { runInNewContext } from 'node:vm'
import { diff3Merge } from 'node-diff3'
import { codeOf } from '../errors.js'

export const MAX_TEXT_BYTES = 1 << 20
/** Comparing texts with many equal lines takes quadratic time, during which the mount does not answer. */
const LIMIT_MS = 2000

export function isText(bytes: Buffer): boolean {
  return isUtf8(bytes) && !bytes.includes(0)
}

/** Combines two edits of `base`, line by line. The order of the two does not matter. */
export function mergeTexts(one: string, base: string, other: string): { merged: string } | { obstacle: string } {
  const [a, b] = [one, other].sort()
  const texts = [a, base, b].map((text) => text.match(/[^\n]*\n|[^\n]+/g) ?? [])
  // Among equal lines, the place of an edit is ambiguous. The result must not depend on the end that matching starts at.
  const merge = (): (string | undefined)[] => [
    mergeLines(texts)?.join(''),
    mergeLines(texts.map((lines) => lines.toReversed()))
      ?.reverse()
      .join(''),
  ]
  try {
    const [merged, backward] = runInNewContext('merge()', { merge }, { timeout: LIMIT_MS }) as ReturnType<typeof merge>
    if (merged !== undefined && merged === backward) return { merged }
    return { obstacle: 'both versions change the same or adjacent lines' }
  } catch (error) {
    if (codeOf(error) !== 'ERR_SCRIPT_EXECUTION_TIMEOUT') throw error
    return { obstacle: 'comparing the versions takes too long' }
  }
}

function mergeLines([a, base, b]: string[][]): string[] | undefined {
  const regions = diff3Merge(a, base, b, { excludeFalseConflicts: true })
  return regions.some(({ conflict }) => conflict) ? undefined : regions.flatMap(({ ok }) => ok!)
}

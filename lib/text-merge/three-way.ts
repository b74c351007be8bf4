import { isUtf8 } from 'node:buffer'
import { runInNewContext } from 'node:vm'
import { diff3Merge } from 'node-diff3'
import { codeOf } from '../errors.js'

export const MAX_TEXT_BYTES = 1 << 20
/** Comparing texts with many equal lines takes quadratic time, during which the mount does not answer. */
const LIMIT_MS = 2000
export const OVERLAP = 'both versions change the same or adjacent lines'

export function isText(bytes: Buffer): boolean {
  return isUtf8(bytes) && !bytes.includes(0)
}

/** Combines two edits of `base`, line by line. The order of the two does not matter. */
export function mergeTexts(one: string, base: string, other: string): { merged: string } | { obstacle: string } {
  const [a, b] = [one, other].sort()
  const texts = [a, base, b].map(linesOf)
  // Among equal lines, the place of an edit is ambiguous. The result must not depend on the end that matching starts at.
  const merge = (): (string | undefined)[] => [
    mergeLines(texts)?.join(''),
    mergeLines(texts.map((lines) => lines.toReversed()))
      ?.reverse()
      .join(''),
  ]
  const results = inTime(merge)
  if (!results) return { obstacle: 'comparing the versions takes too long' }
  const [merged, backward] = results
  return merged !== undefined && merged === backward ? { merged } : { obstacle: OVERLAP }
}

/** Combines two edits, and marks the places where they overlap as git does. Undefined if that takes too long. */
export function draftOf(mine: string, base: string, theirs: string): string | undefined {
  const block = (lines: string[]): string => lines.join('').replace(/(?<=[^\n])$/, '\n')
  return inTime(() =>
    diff3Merge(linesOf(mine), linesOf(base), linesOf(theirs), { excludeFalseConflicts: true })
      .map(
        ({ ok, conflict }) =>
          ok?.join('') ?? `<<<<<<< mine\n${block(conflict!.a)}=======\n${block(conflict!.b)}>>>>>>> theirs\n`,
      )
      .join(''),
  )
}

function linesOf(text: string): string[] {
  return text.match(/[^\n]*\n|[^\n]+/g) ?? []
}

function inTime<T>(work: () => T): T | undefined {
  try {
    return runInNewContext('work()', { work }, { timeout: LIMIT_MS }) as T
  } catch (error) {
    if (codeOf(error) !== 'ERR_SCRIPT_EXECUTION_TIMEOUT') throw error
    return undefined
  }
}

function mergeLines([a, base, b]: string[][]): string[] | undefined {
  const regions = diff3Merge(a, base, b, { excludeFalseConflicts: true })
  return regions.some(({ conflict }) => conflict) ? undefined : regions.flatMap(({ ok }) => ok!)
}

/** Inputs for the fuzz tests of parsers. */
import fc from './properties.js'

/** Texts that consist of the tokens of a format, because random characters rarely get past its first check. */
export function textOf(tokens: readonly string[], maxTokens: number): fc.Arbitrary<string> {
  return fc.array(fc.constantFrom(...tokens), { maxLength: maxTokens, size: 'max' }).map((parts) => parts.join(''))
}

const EDGE_BYTES = fc.oneof(fc.constantFrom(0, 1, 0x7f, 0x80, 0xff), fc.nat(255))

/** Copies of a valid input in which up to three short ranges within the first `spanBytes` are replaced. */
export function mutated(valid: Buffer, spanBytes = valid.length): fc.Arbitrary<Buffer> {
  const edit = fc.tuple(fc.nat(spanBytes), fc.array(EDGE_BYTES, { maxLength: 5 }), fc.nat(5), fc.nat(9))
  return fc.array(edit, { maxLength: 3 }).map((edits) =>
    edits.reduce((bytes, [at, added, dropped, kind]) => {
      // Most edits overwrite, some move the rest, and a few cut it off.
      const restAt = kind === 9 ? bytes.length : at + (kind > 6 ? dropped : added.length)
      return Buffer.concat([bytes.subarray(0, at), Buffer.from(added), bytes.subarray(restAt)])
    }, Buffer.from(valid)),
  )
}

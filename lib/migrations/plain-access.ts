/** Release 2c43fe2 kept tokens and share links unencrypted, in two JSON files. The access file has replaced them. */

const TOKENS = 'tokens.json'
const SHARES = 'shares.json'
export const PLAIN_ACCESS_FILES = [TOKENS, SHARES]

/** The fields of a token that the migration reads or derives. */
interface PlainToken {
  id: string
  expiresMs: number | null
  kind?: string
  from?: string
  makers?: string[]
  limitMs?: number | null
}

/** Parses a file of the store, or returns undefined if it does not exist. */
type ParseFile = <T>(name: string, parse: (bytes: Buffer) => T) => T | undefined

/** Returns the contents of the two files as the records of an access file. */
export function readPlainAccess<Token extends PlainToken, Share>(
  parseFile: ParseFile,
): { tokens: Token[]; shares: Share[] } {
  const listIn = <T>(name: string): T[] => parseFile(name, (bytes) => [...(JSON.parse(bytes.toString()) as T[])]) ?? []
  return { tokens: withMakers(listIn<Token>(TOKENS)), shares: listIn<Share>(SHARES) }
}

/** Derives `makers` and `limitMs`. The release recorded only the token that a session was started with. */
function withMakers<Token extends PlainToken>(tokens: Token[]): Token[] {
  const originOf = ({ from, makers, limitMs }: PlainToken): Pick<PlainToken, 'makers' | 'limitMs'> => {
    const maker = tokens.find(({ id }) => id === from)
    if (makers || !maker) return { ...(makers && { makers }), ...(limitMs !== undefined && { limitMs }) }
    const above = maker.kind ? originOf(maker) : { limitMs: maker.expiresMs }
    return { ...above, makers: [...(above.makers ?? []), maker.id] }
  }
  return tokens.map((token) => ({ ...token, ...originOf(token) }))
}

/** Percent-encoding (RFC 3986) of raw bytes, because names on a drive need not be UTF-8. */

const PLAIN = /^[\w.~-]*$/
const PLAIN_PATH = /^[\w.~/-]*$/

/** Encodes everything except the unreserved characters. Use `keepsSlash` for paths. */
export function percentEncode(bytes: Buffer, keepsSlash = false): string {
  const text = bytes.toString('latin1')
  const plain = keepsSlash ? PLAIN_PATH : PLAIN
  if (plain.test(text)) return text
  return text.replace(
    keepsSlash ? /[^\w.~/-]/g : /[^\w.~-]/g,
    (char) => `%${char.charCodeAt(0).toString(16).toUpperCase().padStart(2, '0')}`,
  )
}

/** Undefined if a % is not followed by two hexadecimal digits. */
export function percentDecode(text: string): Buffer | undefined {
  if (!text.includes('%')) return Buffer.from(text)
  if (/%(?![0-9a-f]{2})/i.test(text)) return undefined
  const bytes = Buffer.from(text).toString('latin1')
  return Buffer.from(
    bytes.replace(/%([0-9a-f]{2})/gi, (_, hex: string) => String.fromCharCode(parseInt(hex, 16))),
    'latin1',
  )
}

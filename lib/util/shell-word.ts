/**
 * Quotes a name as one shell word, for commands that the user copies from the terminal. Names may come from other
 * people, so control characters, format characters and invalid UTF-8, which a terminal might interpret or hide, are
 * written as octal escapes in $'...'. bash, zsh and ksh support that syntax.
 */
export function shellWord(name: Buffer): string {
  const text = name.toString()
  if (Buffer.from(text).equals(name) && !/[\p{C}\p{Zl}\p{Zp}]/u.test(text)) {
    return /^[\w@%+=:,./-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`
  }
  const isPlain = (byte: number): boolean => byte >= 0x20 && byte < 0x7f && byte !== 0x27 && byte !== 0x5c
  return `$'${[...name].map((byte) => (isPlain(byte) ? String.fromCharCode(byte) : `\\${byte.toString(8).padStart(3, '0')}`)).join('')}'`
}

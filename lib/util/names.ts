/** The JSON form of a name: its text, plus its bytes in base64 if they are not valid UTF-8. */
export function nameFields(name: Buffer): { name: string; nameBase64?: string } {
  const text = name.toString()
  return Buffer.from(text).equals(name) ? { name: text } : { name: text, nameBase64: name.toString('base64') }
}

/** Like `nameFields`, for a path. */
export function pathFields(path: string | Buffer): { path: string; pathBase64?: string } {
  const { name, nameBase64 } = nameFields(Buffer.from(path))
  return { path: name, ...(nameBase64 !== undefined && { pathBase64: nameBase64 }) }
}

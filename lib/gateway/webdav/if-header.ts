/** Parses the If header (RFC 4918, 10.4): lists of conditions, of which at least one list must hold. */

export interface Condition {
  isNot: boolean
  /** A lock token. */
  token?: string
  etag?: string
}
export interface ConditionList {
  /** The URL that the list applies to, or undefined for the URL of the request. */
  resource: string | undefined
  conditions: Condition[]
}

const MAX_CONDITIONS = 1000

/** Undefined if it is malformed. */
export function parseIf(header: string): ConditionList[] | undefined {
  const lists: ConditionList[] = []
  let resource: string | undefined
  let open: Condition[] | undefined
  let isNot = false
  let rest = header.trim()
  for (let n = 0; rest !== ''; n++) {
    const match = /^(?:<([^>]*)>|\[((?:W\/)?"[^"]*")\]|(\()|(\))|(Not)\b)\s*/i.exec(rest)
    if (!match || n > MAX_CONDITIONS) return undefined
    rest = rest.slice(match[0].length)
    const [, uri, etag, begins, ends, not] = match
    if (begins) {
      if (open) return undefined
      open = []
    } else if (ends) {
      if (!open || open.length === 0 || isNot) return undefined
      lists.push({ resource, conditions: open })
      open = undefined
    } else if (not) {
      if (!open || isNot) return undefined
      isNot = true
    } else if (open) {
      open.push({ isNot, ...(uri === undefined ? { etag } : { token: uri }) })
      isNot = false
    } else if (uri !== undefined) resource = uri
    else return undefined
  }
  return open || lists.length === 0 ? undefined : lists
}

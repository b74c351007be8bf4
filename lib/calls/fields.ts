/** The types of a call's arguments. Each one packs a value, validates a received value, and has a JSON Schema. */
import type { OnProgress, Path } from '../api.js'
import { fail } from '../errors.js'

/** The named arguments of a call, as they are sent in JSON. */
export type Args = Record<string, unknown>

/** A call as the daemon receives it. */
export interface Incoming {
  args: Args
  payload: Buffer
  onProgress: OnProgress
  /** Sends a line of text for the user, if the client has asked for notices. */
  onNotice(text: string): void
  /** Aborted when the client cancels the call or disconnects. */
  signal: AbortSignal
}

/** A call as the client sends it. */
export type Outgoing = Partial<Incoming> & { args: Args }

/** Restricts the paths that a token for one folder may pass. The path must never lead through a symlink. */
export interface PathRule {
  /**
   * Applies when the last name is a symlink. 'followed': the call would follow it, so it is refused. 'allowed': the
   * call works on the symlink itself. 'refused': the call works on the symlink itself, but only the server may do so.
   */
  symlink: 'followed' | 'allowed' | 'refused'
  /** 'above': the folders above the token's folder are allowed too. 'below': the token's folder itself is not. */
  reach?: 'above' | 'below'
}

export interface Field<T> {
  /** Returns the value for the JSON arguments. Without this function the value is sent as it is. */
  pack?(value: NonNullable<T>, request: Outgoing): unknown
  /** Throws EINVAL if the value has the wrong type. */
  unpack(value: unknown, name: string, request: Incoming): T
  /** REST offers only the fields that have a schema. */
  schema?: object
  isOptional?: boolean
  /** Present if the value is a path in the drive. */
  path?: PathRule
}

function checked<T>(expected: string, isValid: (value: unknown) => value is T, schema?: object): Field<T> {
  return {
    schema,
    unpack(value, name) {
      if (!isValid(value)) throw fail('EINVAL', `the argument '${name}' must be ${expected}`)
      return value
    },
  }
}

const isText = (value: unknown): value is string => typeof value === 'string'
const isNumber = (value: unknown): value is number => Number.isFinite(value)
const isCount = (value: unknown): value is number => isNumber(value) && Number.isSafeInteger(value) && value >= 0
const isBoolean = (value: unknown): value is boolean => typeof value === 'boolean'
const isTextMap = (value: unknown): value is Record<string, string> =>
  typeof value === 'object' && value !== null && Object.values(value).every(isText)

export const text = checked('a string', isText, { type: 'string', minLength: 1 })
export const textOrEmpty = checked('a string', isText, { type: 'string' })
export const textMap = checked('an object of strings', isTextMap)
export const number = checked('a number', isNumber, { type: 'number' })
export const count = checked('a non-negative integer', isCount, { type: 'integer', minimum: 0 })
export const boolean = checked('true or false', isBoolean, { type: 'boolean' })
export const flag = withDefault(boolean, false)

/** A flag that is either true or absent. */
export const trueOrAbsent: Field<true | undefined> = {
  schema: { enum: [true] },
  isOptional: true,
  unpack: (...given) => flag.unpack(...given) || undefined,
}

export function texts(maxChars = Infinity): Field<string[]> {
  const isValid = (value: unknown): value is string[] =>
    Array.isArray(value) && value.every((item) => isText(item) && item.length <= maxChars)
  return checked('a list of strings', isValid, { type: 'array', items: text.schema })
}

export function listOf<T extends object | string | number>(item: Field<T>): Field<T[]> {
  const list = checked('a list', (value): value is unknown[] => Array.isArray(value))
  return {
    pack: (values, request) => values.map((value) => item.pack?.(value, request) ?? value),
    unpack: (value, ...rest) => list.unpack(value, ...rest).map((one) => item.unpack(one, ...rest)),
  }
}

export function oneOf<const T extends string>(...words: T[]): Field<T> {
  const isValid = (value: unknown): value is T => words.some((word) => word === value)
  return checked(`one of ${words.join(', ')}`, isValid, { enum: words })
}

export function withDefault<T, D>(field: Field<T>, fallback: D): Field<T | D> {
  const unpack: Field<T | D>['unpack'] = (value, ...rest) =>
    value === undefined ? fallback : field.unpack(value, ...rest)
  return { ...field, isOptional: true, unpack }
}

export function optional<T>(field: Field<T>): Field<T | undefined> {
  return withDefault(field, undefined)
}

export function nullable<T>(field: Field<T>): Field<T | null> {
  const unpack: Field<T | null>['unpack'] = (value, ...rest) => (value === null ? null : field.unpack(value, ...rest))
  return { ...described(field, { nullable: true }), unpack }
}

/** A count that is lowered to `max` if it is larger. */
export function capped(max: number): Field<number> {
  return { ...count, unpack: (...given) => Math.min(count.unpack(...given), max) }
}

/** Adds keywords to the schema. They apply to REST only. */
export function described<T>(field: Field<T>, keywords: object): Field<T> {
  return { ...field, schema: { ...field.schema, ...keywords } }
}

/** Names are bytes, and JSON is text. Latin-1 holds every byte, and leaves ASCII readable. */
export type WirePath = string | { latin1: string }

export function packPath(path: Path): WirePath {
  return typeof path === 'string' ? path : { latin1: path.toString('latin1') }
}

/** Throws EINVAL if `value` is not a path. */
export function unpackPath(value: unknown): Path {
  if (isText(value)) return value
  if (typeof value === 'object' && value !== null && 'latin1' in value && isText(value.latin1)) {
    return Buffer.from(value.latin1, 'latin1')
  }
  throw fail('EINVAL', 'the call requires a path')
}

/** A path that the call stores without looking it up. */
export const linkTarget: Field<Path> = { pack: packPath, unpack: unpackPath }
export const bytes: Field<Buffer> = { pack: packPath, unpack: (value) => Buffer.from(unpackPath(value)) }

export function drivePath(symlink: PathRule['symlink'], reach?: PathRule['reach']): Field<Path> {
  return { ...linkTarget, schema: text.schema, path: { symlink, reach } }
}

/** A field that is passed outside the JSON arguments. */
function beside<K extends 'payload' | 'signal' | 'onProgress' | 'onNotice'>(key: K): Field<Incoming[K]> {
  return {
    pack: (value, request) => void Object.assign(request, { [key]: value }),
    unpack: (_value, _name, request) => request[key],
  }
}

export const payload = beside('payload')
export const signal = beside('signal')
export const onProgress = beside('onProgress')
export const onNotice = beside('onNotice')

/** A progress callback for work that can stop at any point. Once the call is cancelled, it throws EINTR. */
export function cancellingProgress(message: string, mustFinish?: (args: Args) => boolean): Field<OnProgress> {
  return {
    ...onProgress,
    unpack: (_value, _name, request) => (progress) => {
      if (request.signal.aborted && !mustFinish?.(request.args)) throw fail('EINTR', message)
      request.onProgress(progress)
    },
  }
}

/** A row of the call table, and the conversion between a method's parameters and a call's named arguments. */
import type { DriveApi, Path } from '../api.js'
import { fail } from '../errors.js'
import type { Args, Field, Incoming, Outgoing, PathRule } from './fields.js'
import type { Result } from './results.js'

/**
 * The permission that a call requires. The control socket serves every call except those marked 'process'.
 *
 *   read-folder, write-folder   any token (with write permission, for writes), if the paths are in its folder
 *   read-drive, write-drive     the same, but only a token for the whole drive
 *   login                       only a program on a Unix socket, or a browser that `dfs web` has logged in
 *   owner                       never allowed with a token
 *   process                     only the process that has opened the store
 *
 * A call that can create access which outlasts a token, or send data to a place of the caller's choice, must be 'login'
 * or 'owner'.
 */
export type Access = `${'read' | 'write'}-${'folder' | 'drive'}` | 'login' | 'owner' | 'process'

export interface Call {
  access: Access
  /** For a read call: whether these arguments require write permission. */
  writesIf?(args: Args): boolean
  /** For a call with a list of files: further paths that a token must be allowed to use. Throws EINVAL for a bad list. */
  listedPaths?(args: Args): { path: Path; rule: PathRule }[]
  /** One for each parameter of the method. The tuple type preserves the type of each. */
  params: readonly [] | readonly [Param<unknown>, ...Param<unknown>[]]
  result?: Result<unknown>
  /** A device with the storage key serves the call too. It refuses all others with KEY_KIND. */
  isKeyless?: true
  /** For an optional method: the message of the KEY_KIND error on a device that lacks it. */
  ifAbsent?: string
  /** The caller may look at a mount next, so the answer waits until mounts show the change. */
  changesTree?: true
  /** The caller learns nothing about files, so its connection may survive when the daemon reopens the store. */
  survivesReopen?: true
  /** Offers the call at /api/NAME: as GET if it only reads, otherwise as POST. */
  rest?: Route
}

export interface Route {
  summary: string
  /** By default, the name of the call. */
  name?: string
  /** Optional arguments that the route does not take. */
  omits?: readonly string[]
  /** The route's own names for arguments. */
  renames?: Readonly<Record<string, string>>
  /** The call is available only through REST, not through the control protocol. */
  isOnlyWay?: true
}

/** One parameter of a method: a single argument, or an object of options whose properties are arguments. */
export interface Param<T> {
  fields: readonly (readonly [name: string, field: Field<unknown>])[]
  isOptions: boolean
  unpack(request: Incoming): T
}

export function arg<T>(name: string, field: Field<T>): Param<T> {
  const unpack = (request: Incoming): T => field.unpack(request.args[name], name, request)
  return { fields: [[name, field]], isOptions: false, unpack }
}

export function options<T extends object>(byName: { [Name in keyof T]: Field<T[Name]> }): Param<T> {
  const fields = Object.entries<Field<unknown>>(byName)
  const unpack = (request: Incoming): T => {
    const values = fields.map(([name, field]) => [name, field.unpack(request.args[name], name, request)])
    return Object.fromEntries(values.filter(([, value]) => value !== undefined)) as T
  }
  return { fields, isOptions: true, unpack }
}

export function fieldsOf({ params }: Call): Param<unknown>['fields'] {
  return params.flatMap((param) => param.fields)
}

/** Visits each argument that has a value in the method's `params`. */
export function forEachGiven(
  call: Call,
  params: readonly unknown[],
  visit: (value: unknown, field: Field<unknown>, name: string) => void,
): void {
  call.params.forEach(({ fields, isOptions }, i) => {
    for (const [name, field] of fields) {
      const value = isOptions ? (params[i] as Args | undefined)?.[name] : params[i]
      if (value !== undefined) visit(value, field, name)
    }
  })
}

export function packParams(call: Call, params: readonly unknown[]): Outgoing {
  const request: Outgoing = { args: {} }
  forEachGiven(call, params, (value, field, name) => {
    request.args[name] = field.pack && value !== null ? field.pack(value as object, request) : value
  })
  return request
}

/**
 * Validates the arguments and runs a call. If `handlers` has a function of that name, it is called with `context` and
 * the parameters. Otherwise the drive's method of that name is called.
 */
export async function dispatch(
  name: string,
  call: Call,
  request: Incoming,
  handlers: object,
  context: { readonly drive: DriveApi },
): Promise<unknown> {
  const params = call.params.map((param) => param.unpack(request))
  const handler: unknown = Reflect.get(handlers, name)
  if (typeof handler === 'function') return Reflect.apply(handler, undefined, [context, ...params])
  const { drive } = context
  const method: unknown = Reflect.get(drive, name)
  if (typeof method === 'function') return Reflect.apply(method, drive, params)
  throw call.ifAbsent ? fail('KEY_KIND', call.ifAbsent) : fail('EOPNOTSUPP', `this device does not support ${name}`)
}

/** The parameters that a row unpacks. */
export type ParamsOf<Row extends Call> = Unpacked<Row['params']>
type Unpacked<List extends readonly unknown[]> = { [I in keyof List]: List[I] extends Param<infer T> ? T : never }

/**
 * The row of a method. If the method is served, the row must have each parameter and each option, and a `result` if
 * the method returns bytes.
 */
export type CallOf<Method> = Method extends (...params: infer Params) => infer Returned
  ? Call & ({ access: 'process' } | ({ params: ParamsFor<Params> } & ResultFor<Awaited<Returned>>))
  : never

type ParamsFor<Params, All = Required<Params>> = { [I in keyof All]: Param<Complete<Params[I & keyof Params]>> }
type Whole = Buffer | AbortSignal | unknown[] | ((...params: never[]) => unknown)
type Complete<T> = T extends Whole ? T : T extends object ? { [Key in keyof Required<T>]: T[Key] } : T
type ResultFor<T> = [BytesIn<T>] extends [never] ? unknown : { result: Result<T> }
type BytesIn<T> = T extends Buffer ? T : T extends (infer Item)[] ? BytesIn<Item> : BytesInProperties<T>
type BytesInProperties<T> = T extends Whole
  ? never
  : T extends object
    ? { [K in keyof T]-?: BytesIn<T[K]> }[keyof T]
    : never

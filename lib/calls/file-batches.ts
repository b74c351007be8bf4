/**
 * The rows of the call table for batches of files. A batch has a folder, which is checked like any path, and plain names,
 * which cannot lead out of it. The handlers work on the token's confined drive, which checks each file again.
 */
import type { Stats } from '../api.js'
import { BATCH, type BuiltFile, type SmallFile, type WantedFile } from '../api/file-batches.js'
import { fail, type DfsError, type DfsErrorCode } from '../errors.js'
import { arg, options, type Call } from './call.js'
import { count, flag, number, text, unpackPath, type Field, type Incoming } from './fields.js'
import { followed, path } from './params.js'
import type { Result } from './results.js'

/** Reads the next value of a file's entry. */
type Next = <T>(field: Field<T>) => T

/** Whether `name` stands for an entry of a folder. */
export function isPlainName(name: Buffer): boolean {
  return /^(?!\.{1,2}$)[^/\0]+$/.test(name.toString('latin1'))
}

/** Throws EINVAL unless `value` is a list of entries, each of which is a list that begins with a name. */
function entriesOf(value: unknown, argument: string): { name: Buffer; values: unknown[] }[] {
  if (!Array.isArray(value) || value.length > BATCH.files)
    throw fail('EINVAL', `the argument '${argument}' must be a list of at most ${BATCH.files} files`)
  return value.map((entry: unknown) => {
    const [given, ...values] = Array.isArray(entry) ? (entry as unknown[]) : []
    // Checked after the conversion, which drops the high byte of each character.
    const name = Buffer.from(typeof given === 'string' ? given : '', 'latin1')
    if (!isPlainName(name)) throw fail('EINVAL', `the argument '${argument}' contains an invalid file name`)
    return { name, values }
  })
}

function unpackEntries<T>(
  value: unknown,
  argument: string,
  request: Incoming,
  unpack: (name: Buffer, next: Next, values: number) => T,
): T[] {
  return entriesOf(value, argument).map(({ name, values }) => {
    let at = 0
    return unpack(name, (field) => field.unpack(values[at++], `${argument}[][${at}]`, request), values.length)
  })
}

const names: Field<readonly Buffer[]> = {
  pack: (all) => all.map((name) => [name.toString('latin1')]),
  unpack: (...given) => unpackEntries(...given, (name) => name),
}

const wantedFiles: Field<readonly WantedFile[]> = {
  pack: (files) => files.map(({ name, size }) => [name.toString('latin1'), size]),
  unpack(...given) {
    const files = unpackEntries(...given, (name, next) => ({ name, size: next(count) }))
    if (files.reduce((bytes, { size }) => bytes + size, 0) > BATCH.bytes)
      throw fail('EINVAL', `the files of one call must not exceed ${BATCH.bytes} bytes`)
    return files
  },
}

/** The payload has the contents, in the order of the entries. */
export const smallFiles: Field<readonly SmallFile[]> = {
  pack(files, request) {
    request.payload = Buffer.concat(files.map(({ data }) => data))
    return files.map(({ name, mode, atimeMs, mtimeMs, data, owner }) => {
      const entry = [name.toString('latin1'), mode, atimeMs, mtimeMs, data.length]
      return owner ? [...entry, owner.uid, owner.gid] : entry
    })
  },
  unpack(value, argument, request) {
    let at = 0
    const files = unpackEntries(value, argument, request, (name, next, values): SmallFile => {
      const [mode, atimeMs, mtimeMs] = [next(count), next(number), next(number)]
      const file = { name, mode, atimeMs, mtimeMs, data: request.payload.subarray(at, (at += next(count))) }
      return values > 4 ? { ...file, owner: { uid: next(count), gid: next(count) } } : file
    })
    if (at !== request.payload.length) throw fail('EINVAL', 'the file sizes do not match the payload')
    return files
  },
}

const builtFiles: Field<readonly BuiltFile[]> = {
  pack: (files) =>
    files.map(({ name, over }) => [name.toString('latin1'), ...(over ? [over.type, over.size, over.mtimeMs] : [])]),
  unpack: (...given) =>
    unpackEntries(...given, (name, next, values) => ({
      name,
      over: values > 0 ? { type: next(text) as Stats['type'], size: next(count), mtimeMs: next(number) } : undefined,
    })),
}

/** JSON turns undefined into null. */
const statsList: Result<(Stats | undefined)[]> = {
  pack: (value) => ({ value }),
  unpack: ({ value }) => (value as (Stats | null)[]).map((stats) => stats ?? undefined),
}

const contents: Result<(Buffer | undefined)[]> = {
  pack: (all) => ({ value: all.map((data) => data?.length), payload: Buffer.concat(all.filter((data) => !!data)) }),
  unpack({ value, payload }) {
    let at = 0
    return (value as (number | null)[]).map((size) => (size === null ? undefined : payload.subarray(at, (at += size))))
  },
}

const errors: Result<(DfsError | undefined)[]> = {
  pack: (all) => ({ value: all.map((error) => error && [error.code, error.message]) }),
  unpack: ({ value }) => (value as ([DfsErrorCode, string] | null)[]).map((one) => (one ? fail(...one) : undefined)),
}

export const FILE_BATCH_CALLS = {
  lstatFiles: { access: 'read-folder', params: [path, arg('names', names)], result: statsList },
  readFiles: { access: 'read-folder', params: [path, arg('files', wantedFiles)], result: contents },
  makeFiles: {
    access: 'write-folder',
    changesTree: true,
    params: [path, arg('files', smallFiles), options({ replaces: flag })],
  },
  placeFiles: {
    access: 'write-folder',
    changesTree: true,
    params: [arg('from', followed), arg('to', followed), arg('files', builtFiles)],
    result: errors,
    // As for `rename`: a symlink that is moved could lead out of the token's folder.
    listedPaths: ({ from, files }) =>
      entriesOf(files, 'files').map(({ name }) => ({
        path: Buffer.concat([Buffer.from(unpackPath(from)), Buffer.from('/'), name]),
        rule: { symlink: 'refused' },
      })),
  },
} as const satisfies Record<string, Call>

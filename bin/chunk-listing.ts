/** Prints the chunks of a file as text or JSON. Works page by page, because there may be millions. */
import type { ChunkHolder, FileChunks } from '../lib/api.js'
import type { NameOf } from './device-names.js'
import { visible, write, writeLine } from './output.js'

/** Returns the page that starts at the byte offset `from`. */
export type NextPage = (from: number) => Promise<FileChunks>

const UNKNOWN = 'unknown, because part of the file is only on other devices; add --fetch to download it'
/** Length of a shortened id, enough to tell the chunks of a drive apart. --json prints the full id. */
const ID_CHARS = 16
const COLUMNS = [14, 9, ID_CHARS] as const

export async function writeChunks(page: NextPage, nameOf: NameOf): Promise<void> {
  const first = await page(0)
  await writeLine(`SHA-256:      ${first.hash ?? UNKNOWN}\n`)
  await writeLine(
    `${'offset'.padStart(COLUMNS[0])}  ${'length'.padStart(COLUMNS[1])}  ${'chunk'.padEnd(COLUMNS[2])}  stored on`,
  )
  const names = (holders: readonly ChunkHolder[]): string => holders.map((holder) => visible(nameOf(holder))).join(', ')
  for await (const { offset, length, id, holders, planned } of chunksFrom(first, page)) {
    const where = [
      names(holders) || 'no known device',
      ...(planned.length > 0 ? [`still to receive: ${names(planned)}`] : []),
    ].join('; ')
    await writeLine(
      `${String(offset).padStart(COLUMNS[0])}  ${String(length).padStart(COLUMNS[1])}  ${id.slice(0, ID_CHARS)}  ${where}`,
    )
  }
}

/** Prints one JSON object with `fields`, the hash, and one line for each chunk. */
export async function writeChunksJson(fields: object, page: NextPage): Promise<void> {
  const first = await page(0)
  await write(`${JSON.stringify({ ...fields, hash: first.hash }).slice(0, -1)},"chunks":[`)
  let separator = '\n'
  for await (const chunk of chunksFrom(first, page)) {
    await write(separator + JSON.stringify(chunk))
    separator = ',\n'
  }
  await writeLine(']}')
}

async function* chunksFrom(first: FileChunks, page: NextPage): AsyncGenerator<FileChunks['chunks'][number]> {
  yield* first.chunks
  for (let { next } = first; next !== null;) {
    const more = await page(next)
    yield* more.chunks
    next = more.next
  }
}

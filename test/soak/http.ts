/**
 * npm run soak -- http: measures a daemon's peak memory during a large HTTP upload and during many concurrent downloads.
 *
 *   --gb N          size of the upload (10)
 *   --downloads N   concurrent downloads, of 1 MiB each from all over the file (2000)
 *   --limit MB      exit with code 1 if the peak exceeds this (350)
 */
import { randomFillSync } from 'node:crypto'
import { request, type IncomingMessage } from 'node:http'
import { Readable } from 'node:stream'
import { parseArgs } from 'node:util'
import { accessOf, ask, writerOf } from '../helpers/http.js'
import { makeMount, memoryOf } from '../helpers/mount.js'
import { freePort } from '../helpers/ports.js'

const MB = 1e6
const BLOCK_BYTES = 4 << 20
const PART_BYTES = 1 << 20
/** Each piece of this size is stamped with a unique number, so that no two chunks of the file are equal. */
const STAMPED_BYTES = 4096
const WATCH_MS = 100

async function main(): Promise<boolean> {
  const { values } = parseArgs({
    options: {
      gb: { type: 'string', default: '10' },
      downloads: { type: 'string', default: '2000' },
      limit: { type: 'string', default: '350' },
    },
  })
  const [bytes, downloads, limitMb] = [
    Math.round(Number(values.gb) * 1e9),
    Number(values.downloads),
    Number(values.limit),
  ]
  const mount = await makeMount()
  try {
    const address = `127.0.0.1:${await freePort()}`
    const { code, stderr } = await mount.dfs('http', 'on', address)
    if (code !== 0) throw new Error(stderr)
    const token = writerOf(await accessOf(mount.store!))
    const pid = await mount.pid()
    const peaks = [
      await watched(pid, `uploading ${values.gb} GB`, async () => {
        const { status, body } = await ask(address, 'PUT', '/files/large', {
          body: Readable.from(content(bytes), { objectMode: false, highWaterMark: BLOCK_BYTES }),
          headers: { ...token, 'content-length': String(bytes) },
        })
        if (status !== 201) throw new Error(`${status} ${body.toString()}`)
      }),
      await watched(pid, `${downloads} downloads at once`, () => download(address, token, bytes, downloads)),
    ]
    return peaks.every((peak) => peak < limitMb * MB)
  } finally {
    await mount.close()
  }
}

function* content(bytes: number): Generator<Buffer> {
  const random = randomFillSync(Buffer.allocUnsafe(BLOCK_BYTES))
  let stamp = 0
  for (let left = bytes; left > 0; left -= BLOCK_BYTES) {
    const block = Buffer.from(random.subarray(0, Math.min(left, BLOCK_BYTES)))
    for (let at = 0; at + 8 <= block.length; at += STAMPED_BYTES) block.writeDoubleLE(++stamp, at)
    yield block
  }
}

/** No body is read until all responses have begun, so that the server has data pending for each download. */
async function download(address: string, token: object, fileBytes: number, count: number): Promise<void> {
  const [host, port] = address.split(':')
  const answers = await Promise.all(
    Array.from(
      { length: count },
      (_, i) =>
        new Promise<IncomingMessage>((resolve, reject) => {
          const from = Math.floor((i / count) * (fileBytes - PART_BYTES))
          request(
            {
              host,
              port,
              path: '/files/large',
              agent: false,
              headers: { ...token, range: `bytes=${from}-${from + PART_BYTES - 1}` },
            },
            resolve,
          )
            .on('error', reject)
            .end()
        }),
    ),
  )
  await Promise.all(
    answers.map(async (answer) => {
      let bytes = 0
      for await (const part of answer) {
        if (answer.statusCode !== 206) throw new Error(`${answer.statusCode} ${(part as Buffer).toString()}`)
        bytes += (part as Buffer).length
      }
      if (bytes !== PART_BYTES) throw new Error(`${bytes} bytes of ${PART_BYTES} came`)
    }),
  )
}

/** Returns the peak resident memory of a process while `action` runs. */
async function watched(pid: number, title: string, action: () => Promise<void>): Promise<number> {
  let peak = 0
  const timer = setInterval(() => {
    peak = Math.max(peak, memoryOf(pid).rss)
  }, WATCH_MS)
  const begunMs = performance.now()
  try {
    await action()
  } finally {
    clearInterval(timer)
  }
  console.log(`${title}: ${(peak / MB).toFixed(0)} MB at most, ${((performance.now() - begunMs) / 1000).toFixed(0)} s`)
  return peak
}

main().then(
  (isWithin) => {
    process.exitCode = isWithin ? 0 : 1
  },
  (error: unknown) => {
    console.error(`soak: ${error instanceof Error ? error.message : String(error)}`)
    process.exitCode = 1
  },
)

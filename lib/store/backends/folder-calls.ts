/**
 * The program of a folder's helper process (folder-process.ts). It is passed to Node as text, so that it starts even if
 * dfs has been replaced on disk. The functions in this file must therefore use only their arguments and globals.
 */
import type * as NodeFs from 'node:fs'
import type { Fault } from './backend.js'
import { confinedFolder, MARKER, type FolderCalls } from './confined-folder.js'

/**
 * File contents bypass Node's message channel, which copies them several times. The data of `append` goes to standard
 * input. A successful `read` is answered on standard output, with a header (id: float64, length: uint32) and the data.
 */
export const HEADER_BYTES = 12

/** `bytes`: the length of the buffer that is the last argument of `append` or `read`. */
export interface Request {
  id: number
  name: keyof FolderCalls
  args: unknown[]
  bytes?: number
}

export interface Answer {
  id: number
  result?: unknown
  error?: { code: string | undefined; fault: Fault | undefined; message: string }
}

function serve(fs: typeof NodeFs, makeCalls: typeof confinedFolder, marker: string, headerBytes: number): void {
  const calls = makeCalls(fs, process.argv[1], marker) as Record<
    keyof FolderCalls,
    (...args: unknown[]) => Promise<unknown>
  >
  // A normal exit would wait for threads that are stuck.
  const die = (): void => void process.kill(process.pid, 'SIGKILL')
  const answer = (message: Answer): void => void process.send!(message)
  process.title = `dfs folder ${process.argv[1]}`
  process.on('disconnect', die).on('uncaughtException', die)
  const transfer = (bytes: Buffer, step: (rest: Buffer) => number): void => {
    for (let done = 0; done < bytes.length;) {
      const count = step(bytes.subarray(done))
      if (count === 0) die()
      done += count
    }
  }
  const spare: Buffer[] = []
  const handle = async ({ id, name, args, bytes }: Request): Promise<void> => {
    if (bytes === undefined) return answer({ id, result: await calls[name](...args) })
    let buffer = spare.pop()
    if (!buffer || buffer.length < headerBytes + bytes) buffer = Buffer.allocUnsafeSlow(headerBytes + bytes)
    const data = buffer.subarray(headerBytes, headerBytes + bytes)
    if (name === 'append') transfer(data, (rest) => fs.readSync(0, rest))
    const result = await calls[name](...args, data)
    if (name === 'read') {
      buffer.writeUInt32LE(result as number, buffer.writeDoubleLE(id))
      transfer(buffer.subarray(0, headerBytes + (result as number)), (rest) => fs.writeSync(1, rest))
    } else answer({ id })
    spare.push(buffer)
  }
  process.on('message', (request: Request) => {
    if (!process.connected) die()
    handle(request).catch(({ code, fault, message }: NonNullable<Answer['error']>) =>
      answer({ id: request.id, error: { code, fault, message } }),
    )
  })
}

/** The script for `node -e`. Its argument is the folder. */
export function helperProgram(): string {
  return `(${serve.toString()})(require('node:fs'), ${confinedFolder.toString()}, '${MARKER}', ${HEADER_BYTES})`
}

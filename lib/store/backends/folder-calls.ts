/**
 * The program of a folder's helper process (folder-process.ts). It is passed to Node as text, so that it starts even if
 * dfs has been replaced on disk. The functions in this file must therefore use only their arguments and globals.
 */
import type * as NodeFs from 'node:fs'

/** Each call is a small step, so that an answer shows progress. `fd` is valid only in the process that returned it. */
export interface FolderCalls {
  open(path: string, flags: string): Promise<number>
  close(fd: number): Promise<void>
  /** Fills `out`, unless the file ends first. Returns the number of bytes read. */
  read(fd: number, offset: number, out: Buffer): Promise<number>
  append(fd: number, bytes: Buffer): Promise<void>
  sync(fd: number): Promise<void>
  writeText(path: string, text: string): Promise<void>
  /** Creates missing parents too. Returns whether it created anything. */
  mkdir(path: string): Promise<boolean>
  readdir(path: string): Promise<{ files: string[]; folders: string[] }>
  stat(path: string): Promise<{ size: number; dev: number; isDirectory: boolean }>
  realpath(path: string): Promise<string>
  rename(from: string, to: string): Promise<void>
  /** Succeeds even if the file does not exist. */
  remove(path: string): Promise<void>
}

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
  error?: { code: string | undefined; message: string }
}

export function folderCalls({ promises: fs }: typeof NodeFs): FolderCalls {
  const files = new Map<number, NodeFs.promises.FileHandle>()
  return {
    async open(path, flags) {
      const file = await fs.open(path, flags, 0o600)
      files.set(file.fd, file)
      return file.fd
    },
    close(fd) {
      const file = files.get(fd)!
      files.delete(fd)
      return file.close()
    },
    async read(fd, offset, out) {
      const { length } = out
      for (let done = 0; done < length;) {
        const { bytesRead } = await files.get(fd)!.read(out, done, length - done, offset + done)
        if (bytesRead === 0) return done
        done += bytesRead
      }
      return length
    },
    async append(fd, bytes) {
      for (let done = 0; done < bytes.length;) done += (await files.get(fd)!.write(bytes, done)).bytesWritten
    },
    sync: (fd) => files.get(fd)!.sync(),
    writeText: (path, text) => fs.writeFile(path, text),
    mkdir: async (path) => (await fs.mkdir(path, { recursive: true, mode: 0o700 })) !== undefined,
    async readdir(path) {
      const entries = await fs.readdir(path, { withFileTypes: true })
      return {
        files: entries.filter((entry) => entry.isFile()).map(({ name }) => name),
        folders: entries.filter((entry) => entry.isDirectory()).map(({ name }) => name),
      }
    },
    async stat(path) {
      const stats = await fs.stat(path)
      return { size: stats.size, dev: stats.dev, isDirectory: stats.isDirectory() }
    },
    realpath: (path) => fs.realpath(path),
    rename: (from, to) => fs.rename(from, to),
    remove: (path) => fs.rm(path, { force: true }),
  }
}

function serve(fs: typeof NodeFs, makeCalls: typeof folderCalls, headerBytes: number): void {
  const calls = makeCalls(fs) as Record<keyof FolderCalls, (...args: unknown[]) => Promise<unknown>>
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
    handle(request).catch(({ code, message }: NodeJS.ErrnoException) =>
      answer({ id: request.id, error: { code, message } }),
    )
  })
}

/** The script for `node -e`. */
export function helperProgram(): string {
  return `(${serve.toString()})(require('node:fs'), ${folderCalls.toString()}, ${HEADER_BYTES})`
}

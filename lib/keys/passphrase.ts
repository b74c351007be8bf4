/**
 * Where a passphrase comes from: a terminal (not echoed), a file, a command, or stdin.
 * Never argv or the environment's value: both can be seen by others.
 */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { openSync } from 'node:fs'
import { open } from 'node:fs/promises'
import { isatty, ReadStream } from 'node:tty'
import { codeOf, fail, isDfsError } from '../errors.js'
import { MAX_PASSPHRASE_BYTES } from '../limits.js'
import { standardInput } from '../util/standard-input.js'
import { normalPassphrase, passphraseText } from './passphrase-forms.js'

export type PassphraseSource =
  /** Asks on the controlling terminal; `confirm` asks twice and compares. `option` is suggested if there is no terminal. */
  | { from: 'prompt'; prompt?: string; confirm?: boolean; option?: string }
  /** The file's content without one newline at its end. */
  | { from: 'file'; path: string }
  /** The first line that a shell command prints. */
  | { from: 'command'; command: string }
  /** The first line of stdin. */
  | { from: 'stdin' }

/**
 * 1..MAX_PASSPHRASE_BYTES bytes; the caller wipes them. PASSPHRASE_NEEDED if there is none to be had (no terminal,
 * no file, empty), PASSPHRASE_WRONG if the two typed ones differ, EINTR after Ctrl-C.
 */
export async function readPassphrase(source: PassphraseSource): Promise<Buffer> {
  switch (source.from) {
    case 'file': return check(await fromFile(source.path))
    case 'command': return check(await fromCommand(source.command))
    case 'stdin': return check(await firstLine(standardInput()))
    case 'prompt': {
      const first = check(await ask(source.prompt ?? 'Passphrase: ', { option: source.option }))
      return source.confirm ? confirmed(first) : first
    }
  }
}

/** A new passphrase, typed twice. Undefined after an empty answer, or if no key is pressed for `idleMs`. */
export async function offerPassphrase(prompt: string, idleMs: number): Promise<Buffer | undefined> {
  const first = await ask(prompt, { idleMs }).then(check).catch((error: unknown) => {
    if (!isDfsError(error, 'PASSPHRASE_NEEDED')) throw error
  })
  return first && passphraseText(first)?.trim() !== '' ? confirmed(first, idleMs) : undefined
}

async function confirmed(first: Buffer, idleMs?: number): Promise<Buffer> {
  const second = await ask('Again: ', { idleMs })
  const isSame = normalPassphrase(first).equals(normalPassphrase(second))
  second.fill(0)
  if (isSame) return first
  first.fill(0)
  throw fail('PASSPHRASE_WRONG', 'the passphrases do not match; run the command again')
}

async function fromFile(path: string): Promise<Buffer> {
  const buffer = Buffer.alloc(MAX_PASSPHRASE_BYTES + 3)
  try {
    const handle = await open(path, 'r')
    try {
      let length = 0
      for (;;) {
        const { bytesRead } = await handle.read(buffer, length, buffer.length - length, null)
        length += bytesRead
        if (bytesRead === 0 || length === buffer.length) break
      }
      return withoutNewline(buffer.subarray(0, length))
    } finally {
      await handle.close()
    }
  } catch (e) {
    throw fail('PASSPHRASE_NEEDED', `cannot read the passphrase file ${path} (${codeOf(e)})`, e)
  }
}

/** Its standard input is not ours, which may carry a key or a file, unless that is a terminal. */
async function fromCommand(command: string): Promise<Buffer> {
  const child = spawn('/bin/sh', ['-c', command], { stdio: [isatty(0) ? 'inherit' : 'ignore', 'pipe', 'inherit'] })
  const output = firstLine(child.stdout.iterator({ destroyOnReturn: false })).finally(() => child.stdout.resume())
  const [line, [code, signal]] = await Promise.all([output, once(child, 'exit') as Promise<[number | null, string | null]>])
  if (code === 0) return line
  throw fail('PASSPHRASE_NEEDED', `the passphrase command ended with ${signal ?? `exit code ${code}`}; check that it prints the passphrase when you run it yourself`)
}

async function firstLine(stream: AsyncIterable<unknown>): Promise<Buffer> {
  const chunks: Buffer[] = []
  let length = 0
  for await (const part of stream) {
    const chunk = Buffer.from(part as Buffer | string)
    chunks.push(chunk)
    length += chunk.length
    if (chunk.includes(10) || length > MAX_PASSPHRASE_BYTES + 2) break
  }
  const all = Buffer.concat(chunks)
  const end = all.indexOf(10)
  return withoutNewline(end < 0 ? all : all.subarray(0, end + 1))
}

/**
 * Reads a secret of several lines from the terminal, without echo. After each line, `promptAfter` gets all the text so
 * far, and returns the prompt for another line, or undefined to finish. Throws EINTR after Ctrl-C.
 */
export async function readHiddenLines(prompt: string, promptAfter: (text: string) => string | undefined): Promise<string> {
  return (await ask(prompt, { lines: { promptAfter, limitBytes: MAX_HIDDEN_BYTES } })).toString()
}

/** Enough for a pasted page of text. */
const MAX_HIDDEN_BYTES = 16 * 1024

interface Lines { promptAfter(text: string): string | undefined; limitBytes: number }

interface Asking { lines?: Lines; option?: string; idleMs?: number | undefined }

const TERMINAL_CLOSED = 'the terminal was closed before a passphrase was entered'

/** Every call on a terminal that has hung up fails with EIO, often before SIGHUP is handled. */
function ask(prompt: string, asking: Asking = {}): Promise<Buffer> {
  return readTyped(prompt, asking).catch((error: unknown) => {
    throw codeOf(error) === 'EIO' ? fail('EINTR', TERMINAL_CLOSED, error) : error
  })
}

/** Raw mode: the terminal echoes nothing, and Ctrl-C arrives as a byte. */
async function readTyped(prompt: string, { lines, option = '--passphrase-file', idleMs }: Asking): Promise<Buffer> {
  let input: ReadStream
  try {
    input = new ReadStream(openSync('/dev/tty', 'r+'))
  } catch (e) {
    throw fail('PASSPHRASE_NEEDED', `cannot ask for the passphrase without a terminal; use ${option} FILE, or ${option} - for standard input${process.argv.some((word) => word.startsWith('--fstab')) ? '. In /etc/fstab, that option is passphrase_file=FILE' : ''}`, e)
  }
  // Before the prompt, so that nothing typed in answer to it is echoed.
  input.setRawMode(true)
  process.stderr.write(prompt)
  const typed: number[] = []
  // As if the user had pressed Ctrl-U and Enter.
  const idle = idleMs === undefined ? undefined : setTimeout(() => input.push(Buffer.from([21, 13])), idleMs)
  try {
    // The stream must outlive the loop: a destroyed one cannot leave raw mode.
    for await (const part of input.iterator({ destroyOnReturn: false })) {
      idle?.refresh()
      for (const [i, byte] of (part as Buffer).entries()) {
        if (byte === 3) throw fail('EINTR', 'interrupted')
        if (lines && (byte === 13 || byte === 10) && typed.length < lines.limitBytes) {
          typed.push(10)
          // Pasted lines arrive together.
          if (i < (part as Buffer).length - 1) continue
          const next = lines.promptAfter(Buffer.from(typed).toString())
          if (next !== undefined) {
            process.stderr.write(`\n${next}`)
            continue
          }
        }
        if (byte === 13 || byte === 10 || byte === 4) return Buffer.from(Uint8Array.from(typed).buffer)
        if (byte === 21) typed.length = typed.lastIndexOf(10) + 1 // Ctrl-U
        else if (byte === 127 || byte === 8) dropCharacter(typed)
        else if (typed.length <= (lines?.limitBytes ?? MAX_PASSPHRASE_BYTES)) typed.push(byte)
      }
    }
    throw fail('EINTR', TERMINAL_CLOSED)
  } finally {
    clearTimeout(idle)
    typed.fill(0)
    input.setRawMode(false)
    input.destroy()
    process.stderr.write('\n')
  }
}

/** The last UTF-8 character: its continuation bytes, and its first. */
function dropCharacter(typed: number[]): void {
  while (typed.length > 0 && (typed.pop()! & 0xc0) === 0x80);
}

function withoutNewline(bytes: Buffer): Buffer {
  let end = bytes.length
  if (end > 0 && bytes[end - 1] === 10) end--
  if (end > 0 && bytes[end - 1] === 13) end--
  return bytes.subarray(0, end)
}

function check(bytes: Buffer): Buffer {
  // A file that was saved empty may have a byte-order mark.
  if (bytes.length < 8 && passphraseText(bytes)?.trim() === '' && !bytes.includes(0x20)) throw fail('PASSPHRASE_NEEDED', 'the passphrase is empty')
  if (bytes.length > MAX_PASSPHRASE_BYTES) throw fail('PASSPHRASE_WRONG', `a passphrase can be at most ${MAX_PASSPHRASE_BYTES} bytes long`)
  return bytes
}

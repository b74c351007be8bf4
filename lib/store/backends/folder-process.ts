/**
 * Accesses a folder on another file system through a helper process, with a deadline. A system call on a NAS that has
 * stopped answering cannot be cancelled. In this process, it would occupy a thread of the pool that the store needs.
 * Even a dedicated thread would keep the process from exiting, and so keep the store locked.
 *
 * This module owns the helpers. Invariants:
 * - A folder has at most one helper. A killed helper counts until it has exited, so stuck ones do not pile up.
 * - No operation starts while one that was given up is still running, so a late remove or rename cannot overtake it.
 */
import type { ChildProcess } from 'node:child_process'
import { setMaxListeners } from 'node:events'
import * as fs from 'node:fs'
import type { Socket } from 'node:net'
import { resolve } from 'node:path'
import { systemTimers } from '../../clock.js'
import { Alarm } from '../../util/alarm.js'
import { freeNow } from '../../util/free-now.js'
import { untilAborted } from '../../util/until-aborted.js'
import { within } from '../../util/wait.js'
import { BackendError } from './backend.js'
import { confinedFolder, MARKER, type FolderCalls } from './confined-folder.js'
import { HEADER_BYTES, helperProgram, type Answer, type Request } from './folder-calls.js'
import { startProgram } from '../../util/start-program.js'

/**
 * Only tests change these. The timeout leaves time for sleeping disks to spin up, and a listing has room for the packs of
 * a backup of 100 TiB.
 */
export const folderAccess = { timeoutMs: 60_000, maxListedEntries: 8_000_000, usesHelper: true }

/** The timeout is counted in ticks, so that a pause of this process is not blamed on the folder. */
const TIMEOUT_TICKS = 12
const IDLE_TICKS = 2
/** How long an aborted operation may take to clean up, and a killed helper to exit. */
const GRACE_MS = 2000
/** This link works even after an upgrade has deleted the executable. */
const OWN_EXECUTABLE = '/proc/self/exe'

const helpers = new Map<string, FolderProcess>()

/**
 * Runs `work` with the calls for `folder`. They reject with the file system's error, or with a temporary BackendError
 * if the folder does not answer. Once `signal` is aborted, this throws its reason within GRACE_MS.
 */
export async function withFolder<T>(
  folder: string,
  signal: AbortSignal | undefined,
  work: (calls: FolderCalls) => Promise<T>,
): Promise<T> {
  signal?.throwIfAborted()
  const path = resolve(folder)
  if (!folderAccess.usesHelper) return work(confinedFolder(fs, path, MARKER))
  const exiting = helpers.get(path)?.exiting
  if (exiting) await exiting
  const helper = helpers.get(path) ?? new FolderProcess(path, () => helpers.delete(path))
  helpers.set(path, helper)
  return helper.run(signal ?? new AbortController().signal, work)
}

/** For `catch`: turns an error of the file system into undefined, but throws if the folder did not answer. */
export function ignoreFileError(error: unknown): undefined {
  if (error instanceof BackendError) throw error
  return undefined
}

interface PendingCall {
  data: Buffer | undefined
  resolve(result: unknown): void
  reject(error: Error): void
}

class FolderProcess {
  /** Set when the helper is killed. Resolves when it has exited, or has turned out to be stuck. */
  exiting: Promise<void> | undefined
  readonly #folder: string
  readonly #child: ChildProcess
  readonly #exited: Promise<void>
  readonly #ticker = new Alarm(systemTimers)
  readonly #pending = new Map<number, PendingCall>()
  /** Aborted operations that are still running. */
  readonly #aborted = new Set<Promise<unknown>>()
  readonly #calls = new Proxy({} as FolderCalls, {
    get: (_, name: keyof FolderCalls) => this.#call.bind(this, name),
  })
  readonly #header = Buffer.alloc(HEADER_BYTES)
  /** How much of the current answer to a read has arrived, including its header. */
  #receivedBytes = 0
  #failure: BackendError | undefined
  #callers = 0
  #quietTicks = 0
  #nextId = 0

  constructor(folder: string, onExit: () => void) {
    this.#folder = folder
    const node = fs.existsSync(OWN_EXECUTABLE) ? OWN_EXECUTABLE : process.execPath
    const child = (this.#child = startProgram(node, ['-e', helperProgram(), folder], {
      env: { LD_LIBRARY_PATH: process.env.LD_LIBRARY_PATH },
      stdio: ['pipe', 'pipe', 'ignore', 'ipc'],
      // Ctrl-C must not end the helper before it has removed an unfinished file.
      detached: true,
    }))
    this.#exited = new Promise<void>((resolve) => {
      child.on('exit', (code, signal) => {
        this.#kill(`the helper process for ${folder} ended with ${signal ?? `exit code ${code}`}`)
        resolve()
      })
      child.on('error', ({ message }) => {
        this.#kill(`the helper process for ${folder} failed: ${message}`)
        if (child.pid === undefined) resolve()
      })
    }).then(onExit)
    child.on('message', (answer: Answer) => this.#answered(answer))
    child.channel?.unref()
    // A broken pipe is reported by 'exit'.
    for (const pipe of [child.stdin, child.stdout] as (Socket | undefined)[]) pipe?.on('error', () => {}).unref()
    child.stdout?.on('data', (bytes: Buffer) => this.#received(bytes))
    this.#ticker.every(folderAccess.timeoutMs / TIMEOUT_TICKS, () => this.#tick())
  }

  async run<T>(signal: AbortSignal, work: (calls: FolderCalls) => Promise<T>): Promise<T> {
    // The helper keeps this process alive only while a caller waits.
    if (this.#callers++ === 0) this.#child.ref()
    // All operations of a back end share one signal.
    setMaxListeners(0, signal)
    const working = untilAborted(signal, Promise.all(this.#aborted)).then(() => work(this.#calls))
    try {
      return await untilAborted(signal, working)
    } finally {
      if (signal.aborted) {
        const ended: Promise<unknown> = working.catch(() => {}).then(() => this.#aborted.delete(ended))
        this.#aborted.add(ended)
        await within(GRACE_MS, ended)
      }
      if (--this.#callers === 0) this.#child.unref()
    }
  }

  #call(name: keyof FolderCalls, ...args: unknown[]): Promise<unknown> {
    return new Promise((resolve, reject) => {
      if (this.#failure) throw this.#failure
      if (this.#pending.size === 0) this.#quietTicks = 0
      const id = this.#nextId++
      const data = Buffer.isBuffer(args.at(-1)) ? (args.pop() as Buffer) : undefined
      this.#pending.set(id, { data, resolve, reject })
      // The 'error' or 'exit' event will reject the call.
      if (!this.#child.connected) return
      this.#child.send({ id, name, args, bytes: data?.length } satisfies Request)
      if (name === 'append') this.#child.stdin!.write(data)
    })
  }

  /** Copies the helper's standard output into the buffers of the reads. */
  #received(bytes: Buffer): void {
    for (let at = 0; at < bytes.length && !this.#failure;) {
      const inHeader = this.#receivedBytes < HEADER_BYTES ? bytes.copy(this.#header, this.#receivedBytes, at) : 0
      at += inHeader
      this.#receivedBytes += inHeader
      const done = this.#receivedBytes - HEADER_BYTES
      if (done < 0) break
      const [id, length] = [this.#header.readDoubleLE(0), this.#header.readUInt32LE(8)]
      const inData = bytes.copy(this.#pending.get(id)!.data!, done, at, at + length - done)
      at += inData
      this.#receivedBytes += inData
      if (done + inData < length) break
      this.#receivedBytes = 0
      this.#answered({ id, result: length })
    }
    freeNow(bytes)
  }

  #answered({ id, result, error }: Answer): void {
    const call = this.#pending.get(id)
    this.#pending.delete(id)
    this.#quietTicks = 0
    if (error) call?.reject(Object.assign(new Error(error.message), error))
    else call?.resolve(result)
  }

  #tick(): void {
    this.#quietTicks++
    if (this.#pending.size > 0) {
      if (this.#quietTicks > TIMEOUT_TICKS)
        this.#kill(`${this.#folder} has not responded for ${folderAccess.timeoutMs / 1000} seconds`)
    } else if (this.#callers + this.#aborted.size === 0 && this.#quietTicks >= IDLE_TICKS)
      this.#kill(`the helper process for ${this.#folder} is still exiting`)
  }

  /** Rejects the pending calls and all later ones with `why`. */
  #kill(why: string): void {
    if (this.#failure) return
    this.#failure = new BackendError('temporary', why)
    this.#ticker.close()
    if (this.#child.pid !== undefined) this.#child.kill('SIGKILL')
    this.#child.stdin?.destroy()
    this.exiting = within(GRACE_MS, this.#exited)
    for (const call of this.#pending.values()) call.reject(this.#failure)
    this.#pending.clear()
  }
}

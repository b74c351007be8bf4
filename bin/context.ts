/** What every command needs: its settings, the drive by whichever way, and an orderly end. */
import type { Command } from 'commander'
import { realpath } from 'node:fs/promises'
import { setTimeout as sleep } from 'node:timers/promises'
import type { DriveApi, OnProgress, Path } from '../lib/api.js'
import { Client } from '../lib/client/client.js'
import { connect } from '../lib/client/connect.js'
import { PathArguments, type Last } from '../lib/client/path-argument.js'
import { hasWildcards, inPlace, matches, type MatchOptions } from '../lib/client/wildcards.js'
import { loadConfig, type Config, type ConfigOptions, type ConfigSources } from '../lib/config.js'
import { DfsError, fail, isDfsError } from '../lib/errors.js'
import { dropRelativeSearchPaths, programFolder } from '../lib/util/program-folder.js'
import { explained } from '../lib/util/system-errors.js'
import { onlooker } from '../lib/service/onlooker.js'
import { pathOf } from './arguments.js'
import { exit } from './exit.js'
import type { NewSeal } from './new-store-seal.js'
import { checkStore, refuseNode, storeCommands } from './here.js'
import { ADVICE, EXIT, exitCodeOf } from './exit-codes.js'
import { pathsOf, storeOfPaths } from './other-drives.js'
import { aboutStore } from './own-store.js'
import { isOutputAwaited, progressLine, visible } from './output.js'
import { pathError } from './path-errors.js'
import { whyUnseen } from './local-text.js'
import { daemonIsBusy } from '../lib/faults/busy-note.js'
import { rootsFilesNotices, rootsMountNotices } from './sudo.js'

/** For what is still in the pipe when a command has to end. */
const LAST_WORDS_MS = 500

export interface GlobalOptions extends ConfigOptions { quiet?: boolean }

/** `shown`: as it was typed, with the names that are there. */
export interface Named { path: Path; shown: Path }

export class Context {
  readonly config: Config
  readonly quiet: boolean
  readonly #interrupt: AbortController
  readonly #storeCommands: readonly string[]
  #opened: DriveApi | undefined
  #paths: PathArguments | undefined
  #onlooker: ((line: string) => void) | undefined
  #passphrase: Promise<Buffer> | undefined
  #newSeal: Promise<NewSeal> | undefined
  /** Set it if the next start could not ask for a passphrase, so that a new store is not offered one. */
  isUnattended = false
  #exitCode: number = EXIT.ok
  /** What to say of a path with wildcards that is not there. */
  #onWildcards: string | undefined
  /** The arguments that lead into local folders, as typed and as paths in the drive, with the explanation. */
  readonly #unseen = new Map<string, string>()
  /** Why its results could not be written: a full disk, say. */
  outputError: DfsError | undefined

  constructor(options: GlobalOptions, storeCommands: readonly string[], sources: ConfigSources = { cwd: currentFolder() }, interrupt = new AbortController()) {
    this.config = loadConfig({ options, ...sources })
    this.quiet = options.quiet ?? false
    this.#interrupt = interrupt
    this.#storeCommands = storeCommands
  }

  /** For work on a node of this machine, whose `.env` alone counts. `isSeenThrough`: ctrl-C does not end it. */
  ofNode(folder: string, { isSeenThrough = false } = {}): Context {
    return new Context({ quiet: true }, this.#storeCommands, { cwd: folder, env: { HOME: process.env.HOME } }, isSeenThrough ? new AbortController() : this.#interrupt)
  }

  /** It stays, as or with a daemon: a terminal that takes nothing must not keep it from its work, nor from its end. */
  stays(): void {
    this.#onlooker = onlooker(1)
  }

  /** Aborted by the first ctrl-C, SIGTERM or SIGHUP. */
  get signal(): AbortSignal {
    return this.#interrupt.signal
  }

  interrupt(exitCode: number): void {
    this.#interrupt.abort(exitCode)
  }

  /** Stops watching for signals: from now on they are the business of whoever calls this. */
  leaveSignals: () => void = () => {}

  /** Through the node that was named, else the daemon of the store if one runs, else by opening the store. Closed when the command ends. */
  async drive(): Promise<DriveApi> {
    if (this.config.node) return (this.#opened ??= await Client.connectNode(this.config.node))
    // The store's files are for its user alone, also in a directory that others may enter.
    process.umask(0o077)
    return (this.#opened ??= await connect(this.config.store, { passphrase: () => this.passphrase() }))
  }

  /** Closes a store that this command has opened, and opens it again. */
  async reopen(): Promise<DriveApi> {
    const opened = this.#opened
    this.#opened = undefined
    await opened?.close()
    return this.drive()
  }

  /** The daemon, for commands that cannot do without. */
  async daemon(): Promise<Client | undefined> {
    if (this.#opened instanceof Client && !this.config.node) return this.#opened
    const client = await Client.connect(this.config.store)
    if (client) this.#opened ??= client
    return client
  }

  /** Every path of the drive that a command is given goes through here: what it means depends on where the drive is mounted. */
  async path(argument: string, last?: Last): Promise<Path> {
    if (hasWildcards(argument, { isCareful: true })) this.#onWildcards = 'wildcards are not supported here; type the full path'
    // Nothing here is a mount of another machine's.
    if (this.config.node) return pathOf(argument)
    const path = await (await this.#pathArguments()).resolve(pathOf(argument), last)
    const why = await whyUnseen(this, await this.drive(), path)
    if (why !== undefined) this.#unseen.set(argument, why).set(path.toString(), why)
    return path
  }

  /** All that arguments mean, one after the other: what is there under that name, else what its wildcards match, else itself. */
  async *paths(given: readonly string[], last?: Last): AsyncGenerator<Named> {
    for (const argument of given) yield* await this.#matching(argument, await this.path(argument, last), {})
  }

  /** Where something goes: into the one directory that wildcards match, else to that very name. USAGE if there are several. */
  async target(argument: string): Promise<Path> {
    const path = await this.path(argument, 'followed-to-directory')
    const drive = await this.drive()
    const directories: Path[] = []
    for (const match of hasWildcards(path, { isCareful: true }) ? await matches(drive, path, { isCareful: true }) : []) {
      if ((await drive.stat(match.path)).type === 'directory') directories.push(match.path)
    }
    if (directories.length > 1) throw usage(`${argument} matches ${directories.length} folders, but the target must be a single folder`)
    return directories[0] ?? path
  }

  /** As `paths`, of names that are to be removed or renamed. */
  async *entries(given: readonly string[], options: MatchOptions = {}): AsyncGenerator<Named> {
    for (const argument of given) yield* await this.#matching(argument, await this.entry(argument), { ...options, isCareful: true })
  }

  /** The one path that is meant where no more can be. USAGE if wildcards match several. */
  async onePath(argument: string, last?: Last): Promise<Path> {
    const [first, ...others] = await this.#matching(argument, await this.path(argument, last), {})
    if (others.length > 0) throw usage(`${argument} matches ${others.length + 1} paths, but this command accepts only one`)
    return first!.path
  }

  async #matching(argument: string, path: Path, options: MatchOptions): Promise<Named[]> {
    const shown = pathOf(argument)
    const found = await matches(await this.drive(), path, options)
    if (this.#onWildcards !== undefined) this.#onWildcards = 'no files match this pattern'
    return found.length === 0 ? [{ path, shown }] : found.map((match) => ({ path: match.path, shown: inPlace(shown, match) }))
  }

  /** As `path`, of a name that is to be removed or renamed: which '.' and '..' are not, where they are places on a mount. */
  async entry(argument: string): Promise<Path> {
    const path = await this.path(argument)
    if (path !== pathOf(argument) && /(^|\/)\.{1,2}\/*$/.test(argument)) throw fail('EINVAL', `cannot delete or rename ${argument}; use the name of the folder instead of . or ..`)
    // The mount shows a local folder there, so a shared one of the same name is not meant.
    if (path !== pathOf(argument) && this.#unseen.has(argument)) throw fail('ENOENT', this.#unseen.get(argument)!)
    return path
  }

  /** Where a command begins that is given no path: the current folder if it lies on a mount of the drive, else the drive's root. */
  async currentPath(): Promise<Path> {
    if (this.config.node) return '/'
    return (await this.#pathArguments()).current()
  }

  async #pathArguments(): Promise<PathArguments> {
    const drive = await this.drive()
    return (this.#paths ??= new PathArguments({
      drive, store: this.config.store, ...(drive instanceof Client && { daemon: drive }),
      onNotice: (text) => { if (!this.quiet) this.notice(text) },
    }))
  }

  /** Of an existing drive: from the file that the settings name, else from the keyring or the terminal. */
  async passphrase(): Promise<Buffer> {
    // Who gets it wipes it, and a store that was joined is opened twice.
    return Buffer.from(await (this.#passphrase ??= this.#readPassphrase()))
  }

  async #readPassphrase(): Promise<Buffer> {
    const { readPassphrase } = await import('../lib/keys/passphrase.js')
    const { passphraseFile: path, passphraseCommand: command } = this.config
    if (command) return readPassphrase({ from: 'command', command: programFolder() ? `cd / || exit\n${command}` : command })
    if (path === '-') return readPassphrase({ from: 'stdin' })
    if (path) return readPassphrase({ from: 'file', path })
    const { keyringIdOf, unlockOrAskForKey } = await import('./keyring-unlock.js')
    const id = await keyringIdOf(this.config.store)
    if (id !== undefined) return unlockOrAskForKey(this, id)
    return readPassphrase({ from: 'prompt', prompt: `Passphrase for ${this.config.store}: ` })
  }

  /** For a new drive: undefined if none is wanted. A file given is a wish. */
  async newPassphrase(isWanted: boolean): Promise<Buffer | undefined> {
    if (this.config.passphraseFile || this.config.passphraseCommand) return this.checkNewPassphrase(await this.passphrase())
    if (!isWanted) return this.#offerPassphrase()
    const { readPassphrase } = await import('../lib/keys/passphrase.js')
    return readPassphrase({ from: 'prompt', prompt: 'New passphrase: ', confirm: true })
  }

  async #offerPassphrase(): Promise<Buffer | undefined> {
    if (this.isUnattended) return undefined
    const seal = await (this.#newSeal ??= import('./new-store-seal.js').then(({ chooseSeal }) => chooseSeal(this.config)))
    if (seal.by !== 'passphrase') return undefined
    this.#passphrase ??= Promise.resolve(seal.passphrase)
    return this.passphrase()
  }

  /** Call it once the store exists for which `newPassphrase` was called. Returns whether the keyring is going to seal it. */
  async noteNewStore(): Promise<boolean> {
    if ((await this.#newSeal)?.by !== 'keyring') return false
    await (await import('../lib/keys/keyfile.js')).setAwaitsKeyring(`${this.config.store}/keys`, true)
    return true
  }

  /** Taking only the first line of a file would make a key in PEM form worthless, so all of it counts. */
  async checkNewPassphrase(passphrase: Buffer): Promise<Buffer> {
    const { hasSeveralLines, normalPassphrase, passphraseText } = await import('../lib/keys/passphrase-forms.js')
    const normal = normalPassphrase(passphrase)
    if (passphraseText(passphrase) === undefined) this.notice('the passphrase is not UTF-8 text, so dfs uses its exact bytes and you cannot type it; keep its file unchanged')
    else if (hasSeveralLines(normal)) this.notice('the file has several lines, and all of them count, so this passphrase cannot be typed or come from a command; to use only the first line, pass the file to dfs passphrase --new-passphrase-file - on standard input')
    normal.fill(0)
    return passphrase
  }

  /** Long work, with its progress on a terminal; ctrl-C ends it. */
  async working<T>(work: (onProgress: OnProgress) => Promise<T>): Promise<T> {
    const progress = progressLine(this.quiet)
    try {
      return await work((p) => {
        this.signal.throwIfAborted()
        progress.update(p)
      })
    } finally {
      progress.end()
    }
  }

  /** The work goes on; the command ends with the code of the first failure. */
  warn(problem: unknown): void {
    if (this.#exitCode === EXIT.ok) this.#exitCode = exitOf(problem, this)
    process.stderr.write(`${typeof problem === 'string' ? `dfs: ${visible(problem)}` : errorLine(problem, this)}\n`)
  }

  /** What this command knows of an error that the message does not say. */
  #adviceOn(error: DfsError): string | undefined {
    return error.code === 'ENOENT' && hasWildcards(error.message, { isCareful: true }) ? this.#onWildcards : undefined
  }

  /** Worth knowing, and no failure. */
  notice(text: string): void {
    process.stderr.write(`dfs: ${visible(this.#hint(text))}\n`)
  }

  /** A text as it is right for the store that was named: what it says to run is about that one. */
  #hint(text: string, isUsage = false): string {
    const { store, storeFrom, node } = this.config
    return storeFrom === 'option' && !node ? aboutStore(text, store, this.#storeCommands, isUsage) : text
  }

  /** What to tell of an error. */
  messageOf(error: DfsError): string {
    const isAbout = (name: string): boolean => ` ${error.message} `.replace(/[:;,] /g, ' ').includes(` ${name} `)
    const unseen = error.code === 'ENOENT' ? [...this.#unseen].find(([name]) => isAbout(name)) : undefined
    if (unseen) return this.#hint(unseen[1])
    const advice = error.message.includes(';') ? undefined : this.#adviceOn(error) ?? ADVICE[error.code]
    return this.#hint(`${error.message}${advice ? `; ${advice}` : ''}`, error.code === 'USAGE')
  }

  get exitCode(): number {
    return this.#exitCode
  }

  /** Tells people, not programs. */
  say(text: string): void {
    if (this.quiet) return
    const line = `${this.#hint(text)}\n`
    if (this.#onlooker) this.#onlooker(line)
    else process.stdout.write(line)
  }

  async close(): Promise<void> {
    const opened = this.#opened
    this.#opened = undefined
    void this.#passphrase?.then((passphrase) => passphrase.fill(0), () => {})
    await opened?.close()
  }
}

/** `ends`: on ctrl-C at once (nothing to undo), or by the command itself, which watches `signal`. */
export interface RunOptions { onInterrupt?: 'end' | 'command' }

/** Runs a command's work and ends the process. */
export async function run(command: Command, work: (context: Context) => Promise<number | void>, { onInterrupt = 'end' }: RunOptions = {}): Promise<void> {
  let context: Context | undefined
  let code: number
  try {
    dropRelativeSearchPaths()
    context = new Context(command.optsWithGlobals<GlobalOptions>(), storeCommands(command))
    if (!context.quiet) context.config.notices.forEach((text) => context!.notice(text))
    if (!context.quiet) daemonIsBusy.on((title) => context!.notice(`the daemon is busy (${title}); waiting for it to finish`))
    refuseNode(command, context.config)
    await selectStore(command, context)
    checkStore(command, context.config)
    if (command.name() === 'serve' || command.opts<{ foreground?: boolean }>().foreground) context.stays()
    const interrupted = watchSignals(context)
    interrupted.catch(() => {}) // a command that watches the signal itself does not wait for it
    const working = work(context)
    code = (await (onInterrupt === 'end' ? Promise.race([working, interrupted]) : working)) ?? context.exitCode
  } catch (error) {
    code = report(error, context)
    for (const text of await rootsMountNotices(error, command.args)) context?.notice(text)
    if (context && !context.config.node) for (const text of await rootsFilesNotices(error, context.config.store)) context.notice(text)
  }
  try {
    // Through a direct drive, this is what makes everything durable: its failure is the command's.
    await context?.close()
  } catch (error) {
    // What stopped the work often stops the close: told once.
    if (code === EXIT.ok) code = report(error, context)
  }
  if (code === EXIT.ok && isOutputAwaited()) {
    // A failed write is reported a turn later.
    await new Promise((resolve) => setImmediate(resolve))
    if (context?.outputError) code = report(context.outputError, context)
  }
  // All is done and closed: from now on a signal ends the process at once.
  context?.leaveSignals()
  await end(code, context?.signal.aborted || !isOutputAwaited())
}

/** Unless the user has chosen a store, paths on the mount of another drive do. */
async function selectStore(command: Command, context: Context): Promise<void> {
  const { config } = context
  if (config.storeFrom !== 'default' || config.node) return
  const named = await storeOfPaths(pathsOf(command))
  const store = named ?? (process.stderr.isTTY && !context.quiet ? await storeOfPaths(['.']) : undefined)
  if (store === undefined || store === await realpath(config.store).catch(() => '')) return
  if (named) Object.assign(config, { store, storeFrom: 'option' })
  else context.notice(`using the default drive; for the drive of the current folder, add --store ${store}`)
}

function report(error: unknown, context: Context | undefined): number {
  const signal = context?.signal
  if (context?.outputError) {
    process.stderr.write(`${errorLine(context.outputError, context)}\n`)
    return EXIT.failure
  }
  if (signal?.aborted) {
    const code = signal.reason as number
    // As everywhere, a message with a semicolon has said what is to be known: here, how far it came.
    if (code !== EXIT.outputGone && !(error instanceof Interrupted)) process.stderr.write(`${isDfsError(error, 'EINTR') && error.message.includes(';') ? errorLine(error, context) : 'dfs: interrupted'}\n`)
    return code
  }
  process.stderr.write(`${errorLine(error, context)}\n`)
  return exitOf(error, context)
}

function exitOf(error: unknown, context: Context | undefined): number {
  const known = explained(error) ?? pathError(error, context?.config.store)
  return known ? exitCodeOf(known.code) : EXIT.failure
}

/** `dfs: what happened; what to do` */
export function errorLine(error: unknown, context?: Context): string {
  const known = explained(error) ?? pathError(error, context?.config.store)
  if (!known) {
    const text = error instanceof Error ? (process.env.DFS_DEBUG ? (error.stack ?? error.message) : error.message) : String(error)
    return `dfs: internal error: ${process.env.DFS_DEBUG ? text : visible(text)}; please run the command again with DFS_DEBUG=1 and report the output as a bug`
  }
  if (context) return `dfs: ${visible(context.messageOf(known))}`
  // The command has not come so far: its settings are wrong.
  const advice = known.message.includes(';') ? undefined : ADVICE[known.code]
  return `dfs: ${visible(known.message)}${advice ? `; ${advice}` : ''}`
}

class Interrupted extends Error {}

function watchSignals(context: Context): Promise<never> {
  return new Promise((_, reject) => {
    const interrupt = (code: number) => {
      // A second ctrl-C: whatever hangs, leave.
      if (context.signal.aborted) exit(code)
      context.interrupt(code)
      reject(new Interrupted())
    }
    const handlers = [['SIGINT', () => interrupt(EXIT.interrupted)], ['SIGTERM', () => interrupt(EXIT.terminated)], ['SIGHUP', () => interrupt(EXIT.terminated)]] as const
    for (const [signal, handler] of handlers) process.on(signal, handler)
    context.leaveSignals = () => handlers.forEach(([signal, handler]) => process.off(signal, handler))
    process.stdout.on('error', (error: NodeJS.ErrnoException) => {
      // What only tells people is no reason to stop: least of all for a daemon whose terminal has gone.
      if (!isOutputAwaited() || context.signal.aborted) return
      const isGone = error.code === 'EPIPE' || process.stdout.isTTY
      if (!isGone) context.outputError = fail(error.code === 'ENOSPC' ? 'ENOSPC' : 'EIO', `cannot write to standard output (${error.code})`, error)
      interrupt(isGone ? EXIT.outputGone : EXIT.failure)
    })
  })
}

async function end(code: number, isHurried: boolean): Promise<never> {
  // What is still in the pipe must get out first.
  const isOut = Promise.all([process.stdout, process.stderr].map((stream) => new Promise<void>((resolve) => {
    if (stream.destroyed || stream.errored || stream.writableLength === 0) return resolve()
    stream.write('', () => resolve())
    stream.once('error', () => resolve())
  })))
  // Its reader may never take it. Results wait for that, unless somebody has asked for the end; what only tells people does not.
  await (isHurried ? Promise.race([isOut, sleep(LAST_WORDS_MS)]) : isOut)
  exit(code)
}

/** One that was removed, or is on a mount that was taken away, has no name; a path through this one leads there all the same (proc(5)). */
function currentFolder(): string {
  try {
    return process.cwd()
  } catch {
    return '/proc/self/cwd'
  }
}

export function usage(message: string): DfsError {
  return fail('USAGE', message)
}

/** The etcd member of this device: its settings, its process, and its view of the cluster. */
import { closeSync, fstatSync, readSync } from 'node:fs'
import type { Timers } from '../../../clock.js'
import { fail } from '../../../errors.js'
import type { Warnings } from '../../../util/warnings.js'
import { delay } from '../../../util/wait.js'
import { MemberAdmin } from './admin.js'
import { CLIENT_URL, idOf, peerUrl, type QuorumFolder, type QuorumView } from './folder.js'
import { paceFor, type Pace } from './pace.js'
import { MemberProcess } from './process.js'
import { findEtcd } from './program.js'
import { openSync } from '../../../util/store-fs.js'

/** Long enough for a member to start on a busy machine. */
const READY_MS = 60_000
const POLL_MS = 100
/** How much of the end of the member's log is searched for the reason that it exited. */
const LAST_WORDS_BYTES = 4096
const REMOVED = 'permanently removed'
/** Captures the last `error` or `msg` field of a fatal line in the member's log. */
const FATAL = /"level":"(?:fatal|panic)".*"(?:msg|error)":"([ -!#-[\]-~]{1,200})/g

/**
 * Overrides of etcd's defaults. They suit the calls of dfs, which are deleted once devices have them. dfs itself
 * ensures that a change of voters leaves a majority.
 */
const SETTINGS = {
  'pre-vote': true,
  'snapshot-count': 5000,
  'max-wals': 2,
  'max-snapshots': 2,
  'auto-compaction-mode': 'revision',
  'auto-compaction-retention': '1000',
  'quota-backend-bytes': 8 * 2 ** 30,
  'strict-reconfig-check': false,
  logger: 'zap',
  'log-level': 'warn',
}

export interface OwnMemberParts {
  readonly id: string
  readonly folder: QuorumFolder
  readonly timers: Timers
  readonly warnings: Warnings
  /** Called when the member learns that it was removed from the cluster. */
  onRemoved(): Promise<void>
}

export class OwnMember {
  readonly #p: OwnMemberParts
  #process: MemberProcess | null = null
  #admin: Promise<MemberAdmin> | null = null
  /** Set while the member is started once with `force-new-cluster`, to continue alone with its data. */
  #isForced = false
  /** The pace that the member was started with. Undefined if it has not started. */
  pace: Pace | undefined
  /** Why the member exited unexpectedly. Cleared when it answers again. */
  failure: string | undefined
  /** The id of its cluster, once it has answered. */
  clusterId: string | undefined

  constructor(parts: OwnMemberParts) {
    this.#p = parts
  }

  /** Whether the member is supposed to be running. */
  get isOn(): boolean {
    return this.#process !== null
  }

  /** Does nothing if the member is running already. */
  start(): void {
    if (this.#process) return
    const { folder, timers, warnings } = this.#p
    const made = (this.#process = new MemberProcess({
      dir: folder.path,
      timers,
      prepare: () => this.#prepare(),
      onTrouble: (why) => {
        if (why === undefined) return warnings.clear('member')
        const words = this.#lastWords(made.logPath)
        if (this.#process === made && words.includes(REMOVED)) return void this.#p.onRemoved()
        const reason = [...words.matchAll(FATAL)].at(-1)?.[1]
        this.failure = reason ? `${why}: ${reason}` : why
        warnings.set('member', this.failure)
      },
    }))
    made.start()
  }

  /** Restarts the member with the current settings. */
  restart(): void {
    this.#process?.restart()
  }

  async stop(): Promise<void> {
    const ending = this.#process
    this.#process = null
    this.pace = this.failure = this.clusterId = undefined
    this.#p.warnings.clear('member')
    const admin = this.#admin
    this.#admin = null
    await ending?.close()
    if (ending) this.#p.folder.clearSockets(this.#p.id)
    await admin?.then(
      (a) => a.close(),
      () => {},
    )
  }

  close(): Promise<void> {
    return this.stop()
  }

  /** Waits for a leader. Throws EIO if the member exits, or has no leader after READY_MS. */
  async ready(): Promise<void> {
    const { timers, warnings } = this.#p
    const untilMs = timers.nowMs() + READY_MS
    while (!(await this.view())?.leader) {
      if (this.failure || timers.nowMs() > untilMs)
        throw fail(
          'EIO',
          `the etcd member on this device failed to start: ${warnings.all.at(-1) ?? this.#process?.logPath}`,
        )
      await delay(timers, POLL_MS)
    }
  }

  /** Returns undefined if the member is not running, does not answer, or does not serve these requests yet. */
  async view(): Promise<QuorumView | undefined> {
    if (!this.#process) return undefined
    try {
      const admin = await (this.#admin ??= MemberAdmin.at(`unix:${this.#p.folder.clientSocket()}`))
      const [{ leader, header }, members] = await Promise.all([admin.status(), admin.members()])
      this.failure = undefined
      this.clusterId = header.clusterId
      const leading = members.find((m) => m.id === leader)
      return {
        ids: members.filter((m) => !m.isLearner).map(idOf),
        learners: members.filter((m) => m.isLearner).map(idOf),
        leader: leading ? idOf(leading) : '',
      }
    } catch {
      return undefined
    }
  }

  /** Makes this the only member, after the others were lost permanently. Throws EIO like `ready`. */
  async goOnAlone(): Promise<void> {
    await this.stop()
    this.#isForced = true
    this.start()
    await this.ready().finally(() => {
      this.#isForced = false
    })
  }

  async handOver(next: string): Promise<void> {
    const admin = await this.#admin
    const target = (await admin?.members())?.find((m) => idOf(m) === next)
    if (target) await admin?.moveLeader(target.id)
  }

  /** Writes the settings, and returns the path of the etcd program. */
  async #prepare(): Promise<string> {
    const { folder, id } = this.#p
    const { path } = await findEtcd()
    const { ids, learners, isFounder, rttMs } = folder.readVoters()
    const url = peerUrl(id)
    this.pace = paceFor(rttMs ?? 0)
    folder.writeSettings({
      ...SETTINGS,
      ...this.pace,
      name: id,
      'data-dir': 'data',
      'listen-peer-urls': url,
      'initial-advertise-peer-urls': url,
      'listen-client-urls': CLIENT_URL,
      'advertise-client-urls': CLIENT_URL,
      'initial-cluster': [...ids, ...learners].map((one) => `${one}=${peerUrl(one)}`).join(','),
      'initial-cluster-state': isFounder ? 'new' : 'existing',
      ...(this.#isForced && { 'force-new-cluster': true }),
    })
    folder.clearSockets(id)
    return path
  }

  #lastWords(logPath: string): string {
    try {
      const fd = openSync(logPath, 'r')
      try {
        const words = Buffer.alloc(LAST_WORDS_BYTES)
        const length = readSync(fd, words, 0, words.length, Math.max(0, fstatSync(fd).size - words.length))
        return words.toString('latin1', 0, length)
      } finally {
        closeSync(fd)
      }
    } catch {
      return ''
    }
  }
}

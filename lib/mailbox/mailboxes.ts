/** The mailboxes of one device: their settings, their schedule, and the calls of the API. */
import { resolve } from 'node:path'
import type { HandOverOptions, OnlyHere, OnProgress } from '../api.js'
import type { AddMailboxOptions, MailboxRecovery, MailboxReport, MailboxStatus } from '../api/mailboxes.js'
import { checkName } from '../backup/plan.js'
import { checkFolder } from '../backup/prepare.js'
import { fail } from '../errors.js'
import { PROTOCOL } from '../protocol.js'
import { encodeZ32 } from '../keys/zbase32.js'
import { parseAddress, shownAddress } from '../store/backends/load.js'
import { sealCredentials } from '../store/backends/providers.js'
import { Alarm } from '../util/alarm.js'
import { Backoff } from '../util/backoff.js'
import { Bits } from '../util/bits.js'
import { untilAborted } from '../util/until-aborted.js'
import { folderOf } from './formats.js'
import { linkedDevices, type MailboxHost } from './host.js'
import { Mailbox, type MailboxPlan, type RoundOptions } from './mailbox.js'
import { Recipients } from './recipients.js'
import { refuseWithLostRows } from '../store/index/lost-rows.js'

const DEFAULT_LIMIT_BYTES = 4 * 2 ** 30
const MIN_LIMIT_BYTES = 64 << 20
const TICK_MS = 5000
/** An idle round is one request, so this makes 240 a day. */
const IDLE_MS = 6 * 60_000
/** Changes are gathered for this long. */
const CHANGED_MS = 30_000
/** The time for telling the others that this device has added or removed a mailbox. */
const NOTIFY_MS = 30_000

/** A mailbox, and when it is due. The times are by the wall clock, because timers stand still while a machine sleeps. */
interface Slot {
  mailbox: Mailbox
  /** The running round, followed by those that wait for it. */
  jobs: Map<AbortController, Promise<unknown>>
  triedMs: number
  failures: number
  signs: string
  changedMs?: number | undefined
}

export class Mailboxes {
  readonly #host: MailboxHost
  readonly #recipients: Recipients
  readonly #slots = new Map<string, Slot>()
  readonly #ticker: Alarm
  #isScheduled = false
  #isClosed = false

  constructor(host: MailboxHost) {
    this.#host = host
    this.#recipients = new Recipients(host)
    this.#ticker = new Alarm(host.timers)
    for (const plan of JSON.parse(host.db.getMeta('mailboxes') ?? '[]') as MailboxPlan[]) this.#open(plan)
    host.trafficRules.changed.on(() => {
      if (host.trafficRules.isPaused)
        void this.#cancel(this.#slots.values(), host.trafficRules.pausedError('use a mailbox'))
    })
  }

  #open(plan: MailboxPlan): void {
    const mailbox = new Mailbox(this.#host, this.#recipients, plan, () => this.#persist())
    this.#slots.set(plan.name, { mailbox, jobs: new Map(), triedMs: -Infinity, failures: 0, signs: '' })
  }

  /** Runs rounds when they are due, from now on. Only a daemon calls it. */
  schedule(): void {
    this.#isScheduled = true
    if (this.#slots.size === 0) return this.#ticker.cancel()
    const tick = (): void => this.#host.tasks.run('mailboxes', () => this.#tick())
    this.#ticker.every(TICK_MS, tick)
    tick()
  }

  /** May be called twice. */
  async close(): Promise<void> {
    this.#isClosed = true
    this.#ticker.close()
    await this.#cancel(this.#slots.values(), fail('EINTR', 'the drive is closing'))
  }

  list(): MailboxStatus[] {
    return [...this.#slots.values()].map(({ mailbox }) => mailbox.status)
  }

  /** The devices that are set aside, and have files that only a mailbox has. */
  unrecovered(): { device: string; name: string; isAside: true; mailbox: string }[] {
    return [...this.#slots.values()].flatMap(({ mailbox }) =>
      mailbox.unrecovered.map(({ key }) => {
        const { device, name } = this.#host.replica.members.get(Buffer.from(key, 'hex'))!
        return { device: encodeZ32(device), name, isAside: true, mailbox: mailbox.plan.name }
      }),
    )
  }

  /** See MailboxesApi.addMailbox. Tests lower `minLimitBytes`. */
  async add(name: string, options: AddMailboxOptions, minLimitBytes = MIN_LIMIT_BYTES): Promise<{ notices: string[] }> {
    const { keys, order, dir, device, replica, journal, membership } = this.#host
    const known = this.#slots.get(name)?.mailbox.plan
    const { limitBytes = known?.limitBytes ?? DEFAULT_LIMIT_BYTES } = options
    const address = parseAddress(options.address).href
    checkName('mailbox', name)
    if (!keys.canWrite) throw fail('KEY_KIND', 'a mailbox requires a device with the full key')
    membership.refuseIfRemoved('use a mailbox')
    if (order.name !== 'causal')
      throw fail(
        'EOPNOTSUPP',
        'a drive with strong order or a chain cannot use a mailbox; its devices must be connected',
      )
    if (!(limitBytes >= minLimitBytes)) throw fail('USAGE', 'the limit of a mailbox must be at least 64M')
    const other = this.list().find((one) => (one.name === name) !== (one.address === address))
    if (other)
      throw fail('EEXIST', `the mailbox ${other.name} already uses ${shownAddress(other.address)}; remove it first`)
    const isBesideStore =
      address.startsWith('file:') &&
      (await checkFolder(resolve(shownAddress(address)), dir, undefined, 'mailbox')).isOnStoreDisk
    const credentials = sealCredentials(keys.backendKey, options.credentials ?? {}).toString('base64')
    const state = {
      storedBytes: 0,
      lastSyncMs: null,
      isFull: false,
      waiting: [],
      needsLink: null,
      delays: [],
      postedEntries: 0,
    }
    const plan = { ...state, ...known, name, address, credentials, limitBytes, failure: null }
    const mailbox = new Mailbox(this.#host, this.#recipients, plan, () => this.#persist())
    const notices = isBesideStore
      ? [`${shownAddress(address)} is on the same disk as the store; is its disk mounted?`]
      : []
    if (membership.isolation.isActive)
      notices.push(
        'this drive was restored from a backup, so the mailbox does not reach its former devices; see dfs devices --help',
      )
    await mailbox.use(new AbortController().signal, async (target) => {
      const probe = `${folderOf(device.publicKey)}probe`
      await target.begin()
      await target.put(probe, Buffer.from('probe'))
      await target.remove(probe)
      await target.listObjects()
      if (target.notice) notices.push(target.notice)
    })
    await this.#cancel(
      this.#slots.has(name) ? [this.#slotOf(name)] : [],
      fail('EINTR', `the mailbox ${name} was changed`),
    )
    journal.check()
    replica.share()
    // If this fails, the first round announces the device.
    if (!known) await mailbox.announce(AbortSignal.timeout(NOTIFY_MS)).catch(() => {})
    this.#open(plan)
    await this.#settingsChanged()
    return { notices }
  }

  /** See MailboxesApi.removeMailbox. */
  async remove(name: string): Promise<{ isCleared: boolean }> {
    const slot = this.#slotOf(name)
    this.#slots.delete(name)
    await this.#settingsChanged()
    await this.#cancel([slot], fail('EINTR', `the mailbox ${name} was removed`))
    return { isCleared: await slot.mailbox.leave(AbortSignal.timeout(NOTIFY_MS)).catch(() => false) }
  }

  /** See MailboxesApi.syncMailbox. */
  async sync(name: string, onProgress?: OnProgress, signal?: AbortSignal): Promise<MailboxReport> {
    const slot = this.#slotOf(name)
    await this.#host.posix.sync()
    return this.#run(slot, { reason: 'asked', onProgress, signal })
  }

  /**
   * Runs a round on every mailbox. Returns the devices that use it and are not linked, and with which a mailbox has exchanged everything:
   * this device has what they have posted, and they will find what only it has. The plans record any failures.
   */
  async exchange(): Promise<{ device: string; mailbox: string }[]> {
    const served = [...this.#slots.values()].map(async (slot) => {
      const onlyHere = await this.#onlyHere()
      const { name, delays } = await this.#run(slot, { reason: 'asked' })
      const isComplete = delays.length === 0 && (await slot.mailbox.offers(onlyHere, AbortSignal.timeout(IDLE_MS)))
      return isComplete ? slot.mailbox.subscribers.map((device) => ({ device, mailbox: name })) : []
    })
    return (await Promise.allSettled(served)).flatMap((result) => (result.status === 'fulfilled' ? result.value : []))
  }

  /** See MailboxesApi.recoverMailbox. */
  async recover(name: string, onProgress?: OnProgress, signal?: AbortSignal): Promise<MailboxRecovery> {
    const slot = this.#slotOf(name)
    await this.#host.posix.sync()
    return this.#enqueue(slot, signal, async (signal) => {
      const options = { reason: 'asked', onProgress, signal } as const
      await this.#host.trafficRules.checkRunning('use a mailbox')
      const recovery = await slot.mailbox.recover(options).catch((error: unknown) => {
        throw signal.aborted ? fail('EINTR', 'the recovery was interrupted; run it again') : error
      })
      // The round updates the status, and posts the new folder. The plan records a failure.
      await this.#attempt(slot, options).catch(() => {})
      return recovery
    })
  }

  /** Posts pending changes before the daemon ends, after the handover to connected devices and within the same time limit. */
  async handOver(
    overLinks: Promise<OnlyHere>,
    { limitMs, signal }: HandOverOptions = {},
    onProgress?: OnProgress,
  ): Promise<OnlyHere> {
    const { timers, tasks } = this.#host
    if (this.#slots.size === 0 || tasks.isSuspended('mailboxes')) return overLinks
    const timeUp = new AbortController()
    const stop = limitMs === undefined ? undefined : timers.after(limitMs, () => timeUp.abort())
    const options = { onProgress, signal: AbortSignal.any([timeUp.signal, signal ?? []].flat()) }
    try {
      const left = await overLinks
      const reason = left.connected > 0 && left.files + left.changes > 0 ? 'cut off' : 'leaving'
      let search: Promise<Bits> | undefined
      const onlyHere = async (): Promise<Bits> => (left.files > 0 ? (search ??= this.#onlyHere()) : new Bits())
      const posting = [...this.#slots.values()].map((slot) =>
        this.#postPending(slot, { ...options, reason }, onlyHere).catch(() => []),
      )
      const { deviceVersions, replica } = this.#host
      const isOlder = ({ device }: { device: Buffer }): boolean =>
        (deviceVersions.of(device)?.protocol ?? PROTOCOL) < PROTOCOL
      const needUpgrade = replica.members
        .writers()
        .filter(isOlder)
        .map(({ name }) => name)
      return { ...left, postedTo: (await Promise.all(posting)).flat(), ...(needUpgrade.length > 0 && { needUpgrade }) }
    } finally {
      stop?.()
    }
  }

  /** The chunks of files that no other device is known to have. */
  async #onlyHere(): Promise<Bits> {
    const { soles } = this.#host
    const sole = await soles.find()
    await soles.files(sole)
    return sole.nums
  }

  /** Returns the name of the mailbox if it has everything that only this device has. */
  async #postPending(slot: Slot, options: RoundOptions, onlyHere: () => Promise<Bits>): Promise<string[]> {
    const { mailbox, jobs, signs } = slot
    const isCutOff = options.reason === 'cut off'
    if (!isCutOff && mailbox.unlinked.length === 0) return []
    if (isCutOff || jobs.size > 0 || mailbox.status.hasUnposted || signs !== this.#signsOf(mailbox)) {
      void this.#cancel([slot], fail('EINTR', 'the daemon is stopping'))
      await this.#run(slot, options)
    }
    return (await mailbox.offers(await onlyHere(), options.signal)) ? [mailbox.plan.name] : []
  }

  /**
   * Throws EBUSY if removing these devices may discard changes that the user has not had a chance to collect. It does not collect
   * them itself, because they may be a thief's. Returns the warnings for the user.
   */
  checkRemoval(devices: readonly Buffer[], { isForced }: { isForced?: boolean | undefined }): string[] {
    const nowMs = this.#host.clock.nowMs()
    return [...this.#slots.values()].map(({ mailbox }) => {
      const { name, collectedMs = 0, uncollected = [] } = mailbox.plan
      const risk = `changes that the device has left in the mailbox ${name} will be lost`
      if (!isForced && Math.abs(nowMs - collectedMs) > 2 * IDLE_MS)
        throw fail('EBUSY', `any ${risk}; collect them with dfs mailbox sync, or use --force`)
      if (!isForced && devices.some((device) => uncollected.includes(device.toString('hex'))))
        throw fail(
          'EBUSY',
          `the ${risk}, because the last sync could not collect them; check the output of dfs mailbox sync, or use --force to give them up`,
        )
      return `Warning: any ${risk}, unless you run dfs mailbox sync first.`
    })
  }

  /** See Mailbox.fetch. */
  fetch(id: Buffer, signal: AbortSignal): Promise<Buffer>[] {
    return [...this.#slots.values()].flatMap(({ mailbox }) => mailbox.fetch(id, signal) ?? [])
  }

  #tick(): void {
    const { clock, journal, trafficRules, replica } = this.#host
    if (journal.stopped || trafficRules.isPaused) return
    const [nowMs, linked] = [clock.nowMs(), linkedDevices(this.#host)]
    const hasWriter = replica.members.writers().some(({ device }) => linked.includes(encodeZ32(device)))
    for (const slot of this.#slots.values()) {
      const { mailbox, jobs, failures, triedMs } = slot
      const { needsLink, advice, wasLinked } = mailbox.plan
      if (hasWriter && needsLink && !(advice && wasLinked)) {
        // Only a round can tell whether the advice has helped.
        Object.assign(mailbox.plan, { needsLink: advice ? needsLink : null, wasLinked: true })
        this.#save()
      }
      if (mailbox.status.hasUnposted || slot.signs !== this.#signsOf(mailbox)) slot.changedMs ??= nowMs
      const waitMs = failures > 0 ? Backoff.delayMs(CHANGED_MS, IDLE_MS, failures - 1) : IDLE_MS
      const hasNews =
        failures === 0 && !mailbox.plan.needsLink && Math.abs(nowMs - (slot.changedMs ?? nowMs)) >= CHANGED_MS
      // The plan records a failure.
      if (jobs.size === 0 && (hasNews || Math.abs(nowMs - triedMs) >= waitMs))
        this.#run(slot, { reason: 'due' }).catch(() => {})
    }
  }

  /** Changes when there may be something to post, collect or remove, other than new entries. */
  #signsOf({ unlinked }: Mailbox): string {
    const { membership, chunks, cache, room } = this.#host
    return [
      membership.digest?.toString('hex'),
      cache.pins.count,
      room.isHeld('background'),
      room.isHeld('small'),
      ...unlinked,
      unlinked.length > 0 && chunks.lackedCount,
    ].join()
  }

  #run(slot: Slot, options: Partial<RoundOptions> & Pick<RoundOptions, 'reason'>): Promise<MailboxReport> {
    return this.#enqueue(slot, options.signal, (signal) => this.#attempt(slot, { ...options, signal }))
  }

  /** Runs `work` after the earlier jobs of the mailbox. */
  async #enqueue<T>(
    slot: Slot,
    signal: AbortSignal | undefined,
    work: (signal: AbortSignal) => Promise<T>,
  ): Promise<T> {
    if (this.#isClosed) throw fail('EINTR', 'the drive is closing')
    refuseWithLostRows(this.#host.db, 'use a mailbox')
    const abort = new AbortController()
    const cancel = (): void => abort.abort(fail('EINTR', 'interrupted; the next sync continues from here'))
    if (signal?.aborted) cancel()
    signal?.addEventListener('abort', cancel)
    const earlier = untilAborted(abort.signal, Promise.all(slot.jobs.values()))
    const working = earlier.then(() => work(abort.signal))
    slot.jobs.set(
      abort,
      working.catch(() => {}),
    )
    return working.finally(() => {
      slot.jobs.delete(abort)
      signal?.removeEventListener('abort', cancel)
    })
  }

  async #attempt(slot: Slot, options: RoundOptions): Promise<MailboxReport> {
    const { trafficRules, tasks, clock } = this.#host
    const { mailbox } = slot
    const sync = (): Promise<MailboxReport> => mailbox.sync(options).finally(() => options.signal.throwIfAborted())
    await trafficRules.checkRunning('use a mailbox')
    try {
      const report = await tasks.track('mailboxes', sync)
      Object.assign(slot, { failures: 0, triedMs: clock.nowMs(), signs: this.#signsOf(mailbox), changedMs: undefined })
      return report
    } catch (error) {
      // An interrupted round stays due.
      slot.triedMs = -Infinity
      options.signal.throwIfAborted()
      Object.assign(slot, { failures: slot.failures + 1, triedMs: clock.nowMs() })
      mailbox.plan.failure = (error as Error).message
      throw error
    } finally {
      this.#save()
    }
  }

  #slotOf(name: string): Slot {
    const slot = this.#slots.get(name)
    if (!slot) throw fail('ENOENT', `this device has no mailbox named '${name}'; list its mailboxes with dfs mailbox`)
    return slot
  }

  #save(): void {
    const { db, journal } = this.#host
    if (journal.stopped || this.#isClosed) return
    db.setMeta('mailboxes', JSON.stringify([...this.#slots.values()].map(({ mailbox }) => mailbox.plan)))
    journal.touched('derived')
  }

  async #persist(): Promise<void> {
    this.#save()
    await this.#host.journal.settle()
  }

  async #settingsChanged(): Promise<void> {
    await this.#persist()
    if (this.#isScheduled) this.schedule()
  }

  async #cancel(slots: Iterable<Slot>, why: Error): Promise<void> {
    const jobs = [...slots].flatMap((slot) => [...slot.jobs])
    for (const [abort] of jobs) abort.abort(why)
    await Promise.all(jobs.map(([, ended]) => ended))
  }
}

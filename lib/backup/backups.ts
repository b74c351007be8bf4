/** The backups of one device: their plans, their schedule, and the calls of the API. */
import { join } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import type {
  AddBackupOptions,
  BackupCheck,
  BackupContents,
  BackupPreview,
  BackupReport,
  BackupSet,
  BackupStatus,
  LeftOutChanges,
} from '../api/backups.js'
import type { OnProgress, Progress } from '../api/basics.js'
import { fail } from '../errors.js'
import { UNMARKED } from '../store/backends/folder.js'
import { folderOf } from '../store/backends/folder-place.js'
import { shownAddress } from '../store/backends/load.js'
import { openCredentials, sealCredentials } from '../store/backends/providers.js'
import type { TrafficRules } from '../traffic/traffic-rules.js'
import { Alarm } from '../util/alarm.js'
import { untilAborted } from '../util/until-aborted.js'
import { publicSet, readCatalog } from './catalog.js'
import { BackupChecker } from './check.js'
import { disksWithout, noteKeys } from './disks.js'
import { countDamagedSets, noteAdded, noteChecked } from './evidence.js'
import { IncompleteBackup } from './incomplete.js'
import { keepText } from './keep.js'
import { Ledger } from './ledger.js'
import { setLostDevicesAside, type LostDevicesHost } from './lost-devices.js'
import { PartReader } from './part-reader.js'
import { placeOf, type Place } from './place.js'
import { checkedOptions, isCheckDue, isDue, isIncompleteSetDue, isOverdue, type BackupPlan } from './plan.js'
import { checkFolder, prepareTarget } from './prepare.js'
import { previewTarget } from './preview.js'
import { keepReports, ownReports } from './reported-damage.js'
import { BackupRun, type RunHost } from './run.js'
import { spotCheck } from './spot-check.js'
import { Target } from './target.js'
import { listBackup, NoBackup, type WriterRecord } from './writer.js'
import { originalKeys } from '../membership/identities.js'
import { encodeZ32 } from '../keys/zbase32.js'
import type { Tasks } from '../faults/tasks.js'
import { rm } from '../util/store-fs.js'

/** The schedule compares wall-clock times at this interval, because timers stand still while a machine sleeps. */
const TICK_MS = 30_000
const NO_SETS = { object: 'sets', problem: 'missing' }

export type BackupsHost = RunHost &
  LostDevicesHost & {
    readonly tasks: Tasks
    /** The folder of the store. */
    readonly dir: string
    readonly trafficRules: TrafficRules
    readonly notices: { emit(text: string): void }
  }

/** A call that uses a target. */
interface Job {
  name: string
  /** Jobs that change a backup or its target wait for the earlier ones. */
  isExclusive: boolean
  /** For a job that a pause refuses or interrupts: what it does, to complete "cannot ...". */
  transfer: string | undefined
  abort: AbortController
  progress: Progress | null
  onProgress: OnProgress | undefined
  ended: Promise<unknown>
}

interface JobOptions {
  isExclusive?: boolean
  transfer?: string
  onProgress?: OnProgress | undefined
  signal?: AbortSignal | undefined
}

/** A backup that is about to be added. */
interface Candidate {
  plan: BackupPlan
  target: Target
  preview: BackupPreview
  notices: string[]
}

export class Backups {
  readonly #host: BackupsHost
  readonly #plans: Map<string, BackupPlan>
  readonly #jobs = new Set<Job>()
  /** The names of the damaged backups that have run since their last check. */
  readonly #mayBeRepaired = new Set<string>()
  readonly #ticker: Alarm
  #cleaning: Promise<void> | undefined
  #runningDue: Promise<void> | undefined
  #isClosed = false

  constructor(host: BackupsHost) {
    this.#host = host
    this.#ticker = new Alarm(host.timers)
    const plans = JSON.parse(host.db.getMeta('backups') ?? '[]') as BackupPlan[]
    this.#plans = new Map(plans.map((plan) => [plan.name, plan]))
    host.trafficRules.changed.on(() => this.#stopIfPaused())
  }

  /** If this store is a read-only copy of a set, the time of that set. */
  get copyOfMs(): number | undefined {
    return this.#host.db.getMeta('backup_copy_ms')
  }

  get #scratchDir(): string {
    return join(this.#host.dir, 'backup-scratch')
  }

  /** Call it once the metadata has started. */
  start(): void {
    setLostDevicesAside(this.#host)
  }

  /** Runs the backups when they are due, from now on. Only a daemon calls it: a short command must not start them. */
  schedule(): void {
    this.#ticker.every(TICK_MS, () => {
      this.#runningDue ??= this.#runDue()
        .catch((error: unknown) => this.#host.tasks.fail('backups', error))
        .finally(() => (this.#runningDue = undefined))
    })
  }

  /** Resolves when the scheduled runs that have begun are over. */
  async idle(): Promise<void> {
    await this.#runningDue
  }

  /** Cancels all running calls. May be called twice. */
  async close(): Promise<void> {
    this.#isClosed = true
    this.#ticker.close()
    await this.#cancel([...this.#jobs], 'the backup was interrupted because the drive is closing')
  }

  /** See BackupsApi.backups. */
  list(): BackupStatus[] {
    const nowMs = this.#host.clock.nowMs()
    return [...this.#plans.values()].map((plan) => {
      const { name, address, everyMs, keep, lastSuccessMs, failure, incompleteMs, isDamaged, missingSets } = plan
      const damagedSets = countDamagedSets(plan)
      return {
        name,
        address,
        everyMs,
        keep: keep && { ...keep },
        lastSuccessMs,
        failure: failure && { atMs: failure.atMs, message: failure.message },
        isOverdue: isOverdue(plan, nowMs),
        checkEveryMs: plan.checkEveryMs ?? null,
        ...(incompleteMs !== undefined && { incompleteMs }),
        ...(isDamaged && { isDamaged }),
        ...(damagedSets > 0 && { damagedSets }),
        ...(plan.isEmpty && lastSuccessMs !== null && { isEmpty: true }),
        ...(plan.place?.isOnStoreDisk && { isOnStoreDisk: true }),
        ...(plan.place?.isInMemory && { isInMemory: true }),
        ...(missingSets && { missingSets }),
        ...(plan.ahead?.length && { aheadSets: plan.ahead.map(publicSet) }),
        ...(plan.leftOut && { leftOut: plan.leftOut }),
        ...this.#keyStatus(plan),
        progress: this.#jobsOf(name).find(({ progress }) => progress)?.progress ?? null,
      }
    })
  }

  /** See BackupsApi.addBackup. */
  add(name: string, options: AddBackupOptions): Promise<{ notices: string[] }> {
    return this.#consider(name, options, async ({ plan, target, preview: { keep }, notices }) => {
      const { fencing } = this.#host.replica
      const own = { ...this.#writerOf(name), keep }
      const isAbandoned = ({ device, backupName }: WriterRecord): boolean =>
        device === own.device ? !this.#plans.has(backupName) : fencing.isAway(Buffer.from(device, 'hex'))
      await prepareTarget(target, {
        own,
        isPruned: keep !== null,
        mayReplace: (other) => options.takeOver === true || (other !== undefined && isAbandoned(other)),
      })
      if (target.notice && keep) notices.push(target.notice)
      if (keepText(keep) !== keepText(plan.keep))
        notices.push(
          `the backup keeps ${keepText(keep)} sets, so that its retention is not shortened; to keep fewer, add it again with --keep-daily, --keep-weekly and --keep-monthly`,
        )
      const inventory = await target.list()
      noteAdded(plan, await readCatalog(target, inventory, { driveId: this.#host.keys.driveId }))
      // A run verifies reported packs and shared parts by itself.
      const reported = new Set(ownReports(this.#host.db))
      const others = [...inventory.ownParts, ...inventory.members, ...inventory.sets.map(({ head }) => head)]
      const damaged = new Set([...plan.damaged, ...others.map(({ name }) => name).filter((one) => reported.has(one))])
      this.#plans.set(name, { ...plan, keep, damaged: [...damaged] })
      await this.#save()
      return { notices }
    })
  }

  /** See BackupsApi.previewBackup. */
  preview(name: string, options: AddBackupOptions): Promise<BackupPreview> {
    return this.#consider(name, options, async ({ preview }) => preview)
  }

  /** Checks the options, and calls `work` with the opened target. */
  async #consider<T>(name: string, options: AddBackupOptions, work: (candidate: Candidate) => Promise<T>): Promise<T> {
    const { keys, clock, dir } = this.#host
    if (!keys.canWrite) throw fail('KEY_KIND', 'backups require a device with the full key')
    const checked = checkedOptions(name, options)
    return this.#job(name, {}, async (job) => {
      this.#checkUnused(checked)
      const plan: BackupPlan = {
        addedMs: clock.nowMs(),
        lastSuccessMs: null,
        damaged: [],
        ...this.#plans.get(name),
        ...checked,
        credentials: sealCredentials(keys.backendKey, options.credentials ?? {}).toString('base64'),
        failure: null,
      }
      const folder = folderOf(plan.address)
      if (folder !== undefined) plan.place = await checkFolder(folder, dir, job.abort.signal)
      const notices = plan.place?.isOnStoreDisk
        ? [`${folder} is on the same disk as the store, so it does not count as a backup; is its disk mounted?`]
        : []
      if (plan.place?.isInMemory)
        notices.push(`${folder} is in memory, so it does not count as a backup; is its disk mounted?`)
      const asked = {
        wanted: options,
        own: this.#writerOf(name),
        plan: this.#plans.get(name),
        replica: this.#host.replica,
        driveId: keys.driveId,
      }
      const consider = async (target: Target): Promise<T> => {
        await target.begin()
        return work({ plan, target, notices, preview: await previewTarget(target, { ...asked, nowMs: clock.nowMs() }) })
      }
      return this.#use(plan, job, consider, { skipsArchived: true })
    })
  }

  #checkUnused({ name, address }: Pick<BackupPlan, 'name' | 'address'>): void {
    const known = this.#plans.get(name)
    if (known && known.address !== address)
      throw fail(
        'EEXIST',
        `the backup ${name} already exists with the target ${shownAddress(known.address)}; choose another name, or run dfs backup remove ${name} first`,
      )
    const other = [...this.#plans.values()].find((plan) => plan.address === address && plan.name !== name)
    if (other) throw fail('EEXIST', `the backup ${other.name} already uses this target`)
  }

  /** See BackupsApi.removeBackup. */
  async remove(name: string): Promise<void> {
    keepReports(this.#host, this.#planOf(name).damaged)
    this.#plans.delete(name)
    await Promise.all([this.#save(), this.#cancel(this.#jobsOf(name), `the backup ${name} was removed`)])
  }

  /** See BackupsApi.releaseBackupSets. */
  release(name: string, ids: readonly string[]): Promise<void> {
    return this.#job(name, {}, async () => {
      const plan = this.#planOf(name)
      const ahead = plan.ahead ?? []
      const unknown = ids.find((id) => !ahead.some((set) => set.id === id))
      if (unknown !== undefined)
        throw fail(
          'ENOENT',
          `the backup ${name} is not holding a set with the id ${unknown}; see dfs backup list ${name}`,
        )
      plan.ahead = ahead.filter(({ id }) => !ids.includes(id))
      await this.#save()
    })
  }

  /** See BackupsApi.backupSets. */
  sets(name: string): Promise<BackupContents> {
    return this.#job(name, { isExclusive: false }, (job) =>
      // A run may be changing the plan, so this works on a copy.
      this.#use({ ...this.#planOf(name) }, job, async (target, ledger) => {
        const inventory = await listBackup(target)
        return { sets: (await ledger.read(inventory)).sets.map(publicSet), storedBytes: inventory.totalBytes }
      }),
    )
  }

  /** See BackupsApi.runBackup. */
  async run(name: string, onProgress?: OnProgress, signal?: AbortSignal): Promise<BackupReport> {
    const report = await this.#run(name, true, { onProgress, signal })
    // The target may be a disk that is attached only for this call.
    await this.#checkAfterRun(name, signal)
    return report
  }

  #run(name: string, mayBeIncomplete: boolean, caller: JobOptions = {}): Promise<BackupReport> {
    return this.#job(name, { ...caller, transfer: `run the backup ${name}` }, async (job) => {
      const plan = this.#planOf(name)
      const keys = this.#laterKeys()
      const onSaved = ({ isIncomplete }: BackupSet, timeMs: number, leftOut?: LeftOutChanges): Promise<void> => {
        plan.incompleteMs = isIncomplete && Math.floor(timeMs)
        if (!isIncomplete && plan.isDamaged) this.#mayBeRepaired.add(name)
        if (!isIncomplete) Object.assign(plan, { lastSuccessMs: Math.floor(timeMs), failure: null, isDamaged: false })
        plan.leftOut = leftOut
        noteKeys(plan, keys)
        return this.#save()
      }
      const damaged = new Set(plan.damaged)
      const onDamaged = (objects: string[]): void => {
        for (const object of objects) damaged.add(object)
        plan.damaged = [...damaged]
      }
      const options = {
        writer: this.#writerOf(name),
        keep: plan.keep,
        damaged,
        onDamaged,
        mayBeIncomplete,
        onProgress: (progress: Progress) => this.#tell(job, progress),
        onSaved,
      }
      const run = (target: Target, ledger: Ledger): Promise<BackupReport> =>
        this.#host.tasks.track('backups', () => new BackupRun(this.#host, { ...options, target, ledger }).run())
      job.progress = { phase: 'preparing', done: 0, total: 0, unit: 'bytes' }
      try {
        return await this.#visit(plan, job, run, { skipsArchived: true })
      } catch (error) {
        if (!job.abort.signal.aborted) await this.#noteFailure(plan, error as Error)
        throw error
      }
    })
  }

  async #noteFailure(plan: BackupPlan, error: Error): Promise<void> {
    const message = error instanceof IncompleteBackup ? error.summary : error.message
    const { clock, notices } = this.#host
    if (message !== plan.failure?.message) notices.emit(`the backup ${plan.name} failed: ${message}`)
    plan.failure = { atMs: Math.floor(clock.nowMs()), message, count: (plan.failure?.count ?? 0) + 1 }
    // The caller gets the first error.
    await this.#save().catch(() => {})
  }

  /** See BackupsApi.checkBackup. */
  check(name: string, { data = false } = {}, onProgress?: OnProgress, signal?: AbortSignal): Promise<BackupCheck> {
    return this.#job(name, { transfer: `check the backup ${name}`, onProgress, signal }, (job) => {
      const plan = this.#planOf(name)
      return this.#visit(plan, job, async (target, ledger) => {
        const report = await new BackupChecker({
          target,
          ledger,
          keys: this.#host.keys,
          scratchDir: this.#scratchDir,
          data,
          suspects: new Set([...plan.damaged, ...ownReports(this.#host.db)]),
          onProgress: (progress) => this.#tell(job, progress),
        }).check()
        noteChecked(plan, report, await target.list())
        await this.#save()
        const problems = report.sets.length > 0 ? report.problems : [...report.problems, NO_SETS]
        return {
          ...report,
          ...(report.repaired && { repaired: report.repaired.map((object) => target.prefix + object) }),
          problems: problems.map(({ object, problem }) => ({ object: target.prefix + object, problem })),
        }
      })
    })
  }

  async #checkAfterRun(name: string, signal?: AbortSignal): Promise<void> {
    const { clock, notices } = this.#host
    const plan = this.#plans.get(name)
    if (!plan) return
    try {
      // Only a check can tell whether the run has also repaired the older sets.
      if (this.#mayBeRepaired.delete(name) && countDamagedSets(plan) > 0) await this.check(name, {}, undefined, signal)
      if (isCheckDue(plan, clock.nowMs())) await this.#spotCheck(name, signal)
    } catch (error) {
      notices.emit(`cannot check the backup ${name}: ${(error as Error).message}`)
    }
  }

  #spotCheck(name: string, signal?: AbortSignal): Promise<void> {
    const { keys, clock, notices, tasks } = this.#host
    return this.#job(name, { signal, transfer: `check the backup ${name}` }, async (job) => {
      const plan = this.#planOf(name)
      const { damaged, lastPack } = await this.#visit(plan, job, async (target, ledger) => {
        const inventory = await listBackup(target)
        const newest = (await ledger.read(inventory)).sets.at(-1)
        if (!newest) throw fail('EIO', `${target.shown} has no sets`)
        const reader = new PartReader(target, inventory)
        return tasks.track('backups', () => spotCheck(reader, keys, newest, plan.checked?.lastPack ?? ''))
      })
      plan.checked = { atMs: Math.floor(clock.nowMs()), lastPack }
      if (damaged.length > 0) {
        notices.emit(`the backup ${name} has damaged objects: ${damaged.join(', ')}`)
        plan.damaged = [...new Set([...plan.damaged, ...damaged])]
        plan.isDamaged = true
      }
      await this.#save()
    })
  }

  /** An interrupted run does not count as a failure. It stays due, and the next one reuses what it has uploaded. */
  #stopIfPaused(): void {
    const { trafficRules } = this.#host
    if (!trafficRules.isPaused) return
    for (const { transfer, abort } of this.#jobs) if (transfer) abort.abort(trafficRules.pausedError(transfer))
  }

  /** One at a time, to limit memory and disk traffic. */
  async #runDue(): Promise<void> {
    const { clock, journal } = this.#host
    for (const plan of this.#plans.values()) {
      if (this.#host.trafficRules.isPaused || this.#host.tasks.isSuspended('backups')) return
      if (journal.stopped || this.#jobsOf(plan.name).length > 0 || !isDue(plan, clock.nowMs(), this.#lacksKey(plan)))
        continue
      // The plan records the failure.
      const report = await this.#run(plan.name, isIncompleteSetDue(plan, clock.nowMs())).catch(() => {})
      if (report) await this.#checkAfterRun(plan.name)
    }
  }

  /** The ids of the keys that can read the drive and were issued after a removal. */
  #laterKeys(): string[] {
    const { keys, membership } = this.#host
    const originals = originalKeys(keys)
    return membership.standing.members
      .filter(
        ({ key, kind, role }) => kind === 'key' && role !== 'storage' && !originals.some((one) => one.key.equals(key)),
      )
      .map(({ key }) => encodeZ32(key))
  }

  #lacksKey({ keys = [], lastSuccessMs }: BackupPlan): boolean {
    return lastSuccessMs !== null && this.#laterKeys().some((id) => !keys.includes(id))
  }

  #keyStatus(plan: BackupPlan): Pick<BackupStatus, 'lacksKey' | 'disksWithoutKey'> {
    if (this.#lacksKey(plan)) return { lacksKey: true }
    const disksWithoutKey = plan.lastSuccessMs === null ? [] : disksWithout(plan, this.#laterKeys())
    return disksWithoutKey.length > 0 ? { lacksKey: true, disksWithoutKey } : {}
  }

  #planOf(name: string): BackupPlan {
    const plan = this.#plans.get(name)
    if (!plan) throw fail('ENOENT', `this device has no backup named '${name}'; list its backups with dfs backup list`)
    return plan
  }

  #writerOf(backupName: string): WriterRecord {
    const { device, replica } = this.#host
    return { device: device.publicKey.toString('hex'), deviceName: replica.deviceName, backupName }
  }

  async #save(): Promise<void> {
    const { db, journal } = this.#host
    journal.check()
    db.setMeta('backups', JSON.stringify([...this.#plans.values()]))
    journal.touched()
    await journal.durable()
  }

  /** Like `#use`, and remembers where the target is, or that it has been erased. */
  async #visit<T>(
    plan: BackupPlan,
    job: Job,
    work: (target: Target, ledger: Ledger) => Promise<T>,
    options?: { skipsArchived: boolean },
  ): Promise<T> {
    const folder = folderOf(plan.address)
    const locate = async (): Promise<Place | undefined> =>
      folder === undefined ? undefined : placeOf(folder, this.#host.dir, job.abort.signal).catch(() => undefined)
    try {
      const result = await this.#use(plan, job, work, options)
      const place = await locate()
      if (place && !isDeepStrictEqual(place, plan.place)) {
        plan.place = place
        await this.#save()
      }
      return result
    } catch (error) {
      // A disk that is merely unplugged leaves its folder on another file system.
      const { place } = plan
      const isUnmarked = (error as Error).message.includes(UNMARKED) && place?.isOnStoreDisk === false
      if (error instanceof NoBackup || (isUnmarked && (await locate())?.mount === place.mount)) {
        plan.isEmpty = true
        await this.#save()
      }
      throw error
    }
  }

  #use<T>(
    plan: BackupPlan,
    job: Job,
    work: (target: Target, ledger: Ledger) => Promise<T>,
    { skipsArchived = false } = {},
  ): Promise<T> {
    const { name, address, credentials } = plan
    const { keys, clock, trafficRules, replica } = this.#host
    const opened = openCredentials(keys.backendKey, Buffer.from(credentials, 'base64'))
    return Target.use(
      {
        address,
        credentials: opened,
        keys,
        scratchDir: this.#scratchDir,
        signal: job.abort.signal,
        limits: trafficRules,
        skipsArchived,
      },
      (target) =>
        work(target, new Ledger({ plan, target, clock, replica, writer: this.#writerOf(name), driveId: keys.driveId })),
    )
  }

  #jobsOf(name: string): Job[] {
    return [...this.#jobs].filter((job) => job.name === name)
  }

  /** Callers that wait for their turn see the progress too. A callback that throws cancels its own call. */
  #tell(running: Job, progress: Progress): void {
    running.progress = progress
    for (const job of this.#jobsOf(running.name)) {
      try {
        job.onProgress?.(progress)
      } catch (error) {
        job.abort.abort(error)
      }
    }
  }

  async #job<T>(name: string, options: JobOptions, work: (job: Job) => Promise<T>): Promise<T> {
    const { isExclusive = true, transfer, onProgress, signal } = options
    if (transfer && this.#host.trafficRules.isPaused) await this.#host.trafficRules.checkRunning(transfer)
    if (this.#isClosed) throw fail('EINTR', 'the drive is closing')
    const abort = new AbortController()
    const cancel = (): void => abort.abort(fail('EINTR', 'the backup was interrupted; earlier sets are not affected'))
    if (signal?.aborted) cancel()
    signal?.addEventListener('abort', cancel)
    const earlier = this.#jobsOf(name).filter((other) => isExclusive && other.isExclusive)
    // A killed process may have left temporary files.
    this.#cleaning ??= rm(this.#scratchDir, { recursive: true, force: true }).catch(() => {})
    const turn = Promise.all([this.#cleaning, ...earlier.map(({ ended }) => ended)])
    const working = untilAborted(abort.signal, turn).then(() => work(job))
    const job: Job = { name, isExclusive, transfer, abort, progress: null, onProgress, ended: working.catch(() => {}) }
    this.#jobs.add(job)
    try {
      return await working
    } finally {
      this.#jobs.delete(job)
      signal?.removeEventListener('abort', cancel)
    }
  }

  async #cancel(jobs: Job[], why: string): Promise<void> {
    for (const { abort } of jobs) abort.abort(fail('EINTR', why))
    await Promise.all(jobs.map(({ ended }) => ended))
  }
}

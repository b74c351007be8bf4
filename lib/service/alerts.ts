/** Watches a daemon's drive, and sends its alerts (docs/reference/alerts.md). */
import { join } from 'node:path'
import type { Alert, AlertsReport, Channel, Condition, Delivery } from '../alerts/alert.js'
import { deliver } from '../alerts/channels.js'
import { channelsOf, readSettings } from '../alerts/settings.js'
import { conditionsOf } from '../alerts/conditions.js'
import { MassChanges, type MassChange } from '../alerts/mass-changes.js'
import { MergeAlerts } from '../alerts/merge-alerts.js'
import { advance, type Schedule } from '../alerts/schedule.js'
import { systemTimers } from '../clock.js'
import { Drive } from '../drive.js'
import { openRandom, sealRandom } from '../seal/random-nonce.js'
import { plural } from '../status/wording.js'
import type { StoragePeer } from '../storage-peer/storage-peer.js'
import { Alarm } from '../util/alarm.js'
import { readNote, writeNote } from '../util/note-file.js'
import { orElse } from '../util/processes.js'
import { shellWord } from '../util/shell-word.js'

const TICK_MS = 5000
/** The status reads the whole index, so it is gathered only this often, unless a cheap sign has changed. */
const LOOK_MS = 3_600_000
/** Looking takes at most this share of the time. */
const LOOK_SHARE = 0.02
/** The waits after a failed delivery, for example before the user has logged in. */
const RETRY_MS = [1, 10, 60, 6 * 60, 24 * 60].map((minutes) => minutes * 60_000)
const MAX_SENT = 30
const STATE = { file: 'alerts.state', reservedBytes: 32 << 10, ad: Buffer.from('dfs alerts 1') }

interface State {
  awakeMs: number
  schedule: Schedule
  /** `dueMs` is null once no further attempt will be made. */
  sent: (Delivery & { attempts: number; dueMs: number | null })[]
}

export class Alerts {
  #drive: Drive | StoragePeer
  readonly #state: State
  readonly #alarm = new Alarm(systemTimers)
  /** The monotonic clock stands still while the machine sleeps. */
  readonly #originMs: number
  readonly #busy = new Set<Channel>()
  #channels: Channel[] = []
  #signs = ''
  #lookAtMs = 0
  #restUntilMs = 0

  constructor(drive: Drive | StoragePeer) {
    this.#drive = drive
    const sealed = Buffer.from(readNote(join(drive.dir, STATE.file)), 'base64')
    const open = (): State => JSON.parse(openRandom(drive.keys.accessKey, sealed, STATE.ad).toString()) as State
    this.#state = orElse({ awakeMs: 0, schedule: {}, sent: [] }, open)
    this.#originMs = systemTimers.nowMs() - this.#state.awakeMs
    this.#configure()
  }

  /** Call it each time that the daemon has opened its store. */
  watch(drive: Drive | StoragePeer): void {
    this.#drive = drive
    drive.life.defer('disk', () => this.#save())
    if (!(drive instanceof Drive)) return
    const changes = new MassChanges(drive, (change) =>
      this.#contained(async () => this.#queue(await massAlert(drive, change))),
    )
    drive.life.defer('intake', () => changes.flush())
    const merges = new MergeAlerts(drive, (find) => this.#contained(async () => this.#queue(...(await find()))))
    drive.life.defer('intake', () => merges.close())
    drive.offlineWork.tidied.on(() => {
      if (this.#channels.length > 0) merges.tidied()
    })
    drive.inbox.applied.on((...applied) => {
      if (this.#channels.length === 0) return
      drive.tasks.run('alerts', () => changes.received(...applied))
      merges.received(applied[0])
    })
  }

  /** Reads the settings again. With `isTest`, sends a test to each channel and waits for the outcome. */
  async report(isTest: boolean): Promise<AlertsReport> {
    this.#configure()
    if (!isTest)
      return {
        conditions: await this.#conditions(),
        sent: this.#state.sent.map(({ attempts: _, dueMs: __, ...rest }) => rest),
      }
    const test: Alert = {
      state: 'begun',
      code: 'test',
      level: 'warning',
      title: 'Test',
      text: 'Alerts are working.',
      atMs: Date.now(),
    }
    const send = async (channel: Channel): Promise<Delivery> => ({
      ...test,
      channel,
      error: await this.#deliver(test, channel),
    })
    return { conditions: [], sent: await Promise.all(this.#channels.map(send)) }
  }

  get #awakeMs(): number {
    return systemTimers.nowMs() - this.#originMs
  }

  #configure(): void {
    this.#channels = channelsOf(readSettings(this.#drive.dir))
    if (this.#channels.length === 0) this.#alarm.cancel()
    else if (!this.#alarm.isSet) this.#alarm.every(TICK_MS, () => this.#contained(() => this.#tick()))
  }

  #contained(work: () => Promise<void>): void {
    const { tasks } = this.#drive
    if (!tasks.isSuspended('alerts')) work().catch((error: unknown) => tasks.fail('alerts', error))
  }

  async #tick(): Promise<void> {
    const startMs = this.#awakeMs
    if (this.#drive.life.isClosing || this.#drive.journal.stopped) return
    this.#send()
    const signs = signsOf(this.#drive)
    if (startMs < this.#restUntilMs || (signs === this.#signs && startMs < this.#lookAtMs)) return
    this.#restUntilMs = Infinity
    const conditions = await this.#conditions().finally(
      () => (this.#restUntilMs = startMs + (this.#awakeMs - startMs) / LOOK_SHARE),
    )
    const { alerts, nextMs } = advance(this.#state.schedule, conditions, { wallMs: Date.now(), awakeMs: startMs })
    this.#signs = signs
    this.#lookAtMs = Math.min(nextMs, startMs + LOOK_MS)
    this.#queue(...alerts)
  }

  async #conditions(): Promise<Condition[]> {
    return conditionsOf(await this.#drive.status(), await this.#drive.devices(), Date.now())
  }

  #queue(...alerts: Alert[]): void {
    const { sent } = this.#state
    for (const alert of alerts) {
      for (const outdated of alert.code === 'mass-change' ? [] : sent)
        if (outdated.code === alert.code) outdated.dueMs = null
      for (const channel of this.#channels)
        if (alert.state !== 'ended' || channel === 'command')
          sent.push({ ...alert, channel, error: 'not sent yet', attempts: 0, dueMs: 0 })
    }
    sent.splice(0, sent.length - MAX_SENT)
    this.#save()
    this.#send()
  }

  /** Each channel gets one alert at a time. */
  #send(): void {
    for (const one of this.#state.sent) {
      const { channel, attempts, dueMs, error: _, ...alert } = one
      if (dueMs === null || dueMs > this.#awakeMs || this.#busy.has(channel) || !this.#channels.includes(channel))
        continue
      this.#busy.add(channel)
      void this.#deliver(alert, channel).then((error) => {
        const isOver = error === null || attempts >= RETRY_MS.length || one.dueMs === null
        Object.assign(one, { error, attempts: attempts + 1, dueMs: isOver ? null : this.#awakeMs + RETRY_MS[attempts] })
        this.#busy.delete(channel)
        this.#queue()
      })
    }
  }

  #deliver(alert: Alert, channel: Channel): Promise<string | null> {
    return deliver(alert, channel, { store: this.#drive.dir, device: this.#drive.deviceName })
  }

  #save(): void {
    const { dir, keys } = this.#drive
    if (this.#channels.length === 0) return
    const plain = Buffer.from(JSON.stringify({ ...this.#state, awakeMs: this.#awakeMs }))
    writeNote(
      join(dir, STATE.file),
      sealRandom(keys.accessKey, plain, STATE.ad).toString('base64'),
      STATE.reservedBytes,
    )
  }
}

/** Changes when something has happened that may deserve an alert soon. */
function signsOf(drive: Drive | StoragePeer): string {
  const { chunks, journal, space, membership, tasks, warnings, trafficRules } = drive
  const isFull = journal.isShortOfRoom || space.availableBytes(0) < 1 << 20
  const signs: unknown[] = [
    chunks.bad.size,
    isFull,
    membership.isRemoved,
    tasks.log.faults.at(-1)?.atMs,
    warnings.all.length,
    trafficRules.isPaused,
  ]
  if (drive instanceof Drive) {
    const backups = drive.backupJobs
      .list()
      .map((one) => [one.isOverdue, one.isDamaged, one.isEmpty, one.missingSets, Boolean(one.failure)])
    signs.push(drive.allConflicts.sign, drive.treeChecks.differences().length, backups)
    signs.push(drive.mountpoints.flatMap(({ below }) => below?.strays || []))
  }
  return signs.join()
}

export async function massAlert(drive: Drive, { device, files, first, folder }: MassChange): Promise<Alert> {
  const text = `${drive.members.get(device)?.name ?? 'Another device'} has deleted or overwritten ${plural(files, 'file')}.`
  let advice = 'History is off, so only a snapshot or a backup can bring them back.'
  if (drive.replica.history.isOn()) {
    const atMs =
      (drive.isClosing ? undefined : await drive.retention.timeOf(first.op, [first.ino, first.dir])) ?? first.atMs
    const [store, path] = [Buffer.from(drive.dir), Buffer.from(`/${folder.join('/')}`, 'latin1')].map(shellWord)
    advice = `To undo that, run \`dfs --store ${store} restore ${path} --at ${new Date(atMs - 1).toISOString()}\`.`
  }
  return {
    state: 'begun',
    code: 'mass-change',
    level: 'danger',
    title: 'Many files changed',
    text,
    advice,
    atMs: Date.now(),
  }
}

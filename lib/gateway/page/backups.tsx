/** The state of this device's backups, and the drive's snapshots. */
import type { JSX } from 'preact'
import { useState } from 'preact/hooks'
import { call, get, queryOf, work } from './api.js'
import { Prompt } from './dialog.js'
import { ago, bytes, dayAndTime, plural, sentence } from './format.js'
import { Icon } from './icons.js'
import { useLoaded } from './loader.js'
import { Pending } from './loading.js'
import { attempt, notify } from './notices.js'
import { below, placeOfPath, SNAPSHOTS } from './places.js'
import { choose } from './questions.js'
import { hashOf } from './route.js'
import type { Progress, Session } from './types.js'

const REFRESH_MS = 3000

interface Backup {
  name: string
  address: string
  everyMs: number | null
  lastSuccessMs: number | null
  failure: { atMs: number; message: string } | null
  isOverdue: boolean
  lacksKey?: true
  isDamaged?: true
  isEmpty?: true
  isOnStoreDisk?: true
  isInMemory?: true
  damagedSets?: number
  incompleteMs?: number
  missingSets?: number
  aheadSets?: unknown[]
  leftOut?: { isDiskFull: boolean }
  progress: Progress | null
}

interface Snapshot {
  name: string
  path: string
  pathBase64?: string
  createdMs: number
  files: number
  bytes: number
}

export function Backups({ session: { mayWrite } }: { session: Session }): JSX.Element {
  const { value: backups, error, reload } = useLoaded<Backup[]>(queryOf('backups'), { everyMs: REFRESH_MS })
  return (
    <main class="sheet" tabIndex={0}>
      <h1>Backups</h1>
      {!backups && <Pending error={error} />}
      {backups?.length === 0 && (
        <section class="card">
          <p>
            This device makes no backups. A backup is an encrypted copy on a disk or in S3 storage, which survives the
            loss of all your devices. To set one up, run:
          </p>
          <pre>dfs backup add NAME FOLDER</pre>
        </section>
      )}
      <ul class="cards">
        {backups?.map((backup) => (
          <BackupCard backup={backup} mayWrite={mayWrite} onChanged={reload} key={backup.name} />
        ))}
      </ul>
      <Snapshots mayWrite={mayWrite} />
    </main>
  )
}

function BackupCard({
  backup,
  mayWrite,
  onChanged,
}: {
  backup: Backup
  mayWrite: boolean
  onChanged(): void
}): JSX.Element {
  const { name, address, everyMs, lastSuccessMs, failure, isOverdue, lacksKey, isDamaged, missingSets, progress } =
    backup
  const [isBusy, setBusy] = useState(false)
  const start = (task: () => Promise<void>): void => {
    setBusy(true)
    attempt(() =>
      task().finally(() => {
        setBusy(false)
        onChanged()
      }),
    )
  }
  const run = async (): Promise<void> => {
    const { isUnchanged, writtenBytes, leftOut } = await work<{
      isUnchanged: boolean
      writtenBytes: number
      leftOut?: object
    }>('runBackup', {
      name,
    })
    if (leftOut) return notify(`The backup “${name}” lacks changes that have not reached this device yet.`)
    notify(
      isUnchanged ? `The backup “${name}” is up to date.` : `Wrote ${bytes(writtenBytes)} to the backup “${name}”.`,
    )
  }
  const check = async (): Promise<void> => {
    const { sets, problems } = await work<Record<'sets' | 'problems', unknown[]>>('checkBackup', { name, data: true })
    if (sets.length === 0) throw new Error(`The backup “${name}” is empty. Back up now.`)
    if (problems.length > 0)
      throw new Error(
        `The backup “${name}” has ${plural(problems.length, 'damaged object')}. Back up again to repair it.`,
      )
    notify(`The backup “${name}” is intact.`)
  }
  const isWell =
    lastSuccessMs !== null &&
    !failure &&
    !isOverdue &&
    !lacksKey &&
    !isDamaged &&
    !missingSets &&
    !backup.damagedSets &&
    !backup.isEmpty &&
    !backup.isOnStoreDisk &&
    !backup.isInMemory &&
    backup.incompleteMs === undefined &&
    !backup.aheadSets &&
    !backup.leftOut?.isDiskFull
  return (
    <li class="wrapping">
      <span class={isWell ? 'right' : failure ? 'wrong' : 'caution'}>
        <Icon name={isWell ? 'shield' : 'alert'} />
      </span>
      <div>
        <strong>{name}</strong>
        <span>
          {missingSets ? `${plural(missingSets, 'set')} missing. ` : isDamaged && 'Damaged. '}
          {!isDamaged && backup.damagedSets && `${plural(backup.damagedSets, 'older set')} damaged. `}
          {backup.isEmpty && 'Empty. '}
          {isOverdue && 'Overdue. '}
          {backup.leftOut?.isDiskFull && 'Lacks changes, because the disk of this device was full. '}
          {lastSuccessMs === null ? 'No backup has completed yet.' : `Last backed up ${ago(lastSuccessMs)}.`}
          {backup.isOnStoreDisk && ' It is on the same disk as the drive, so one failure would destroy both.'}
          {backup.isInMemory && ' It is in memory, so a restart would erase it.'}
          {backup.aheadSets && ' It has changes that this device lacks; run dfs status to see how to get them back.'}
          {lacksKey && ' Your newest key cannot restore it until it has run with each of its disks.'}
        </span>
        {failure && (
          <span class="wrong">
            Failed {ago(failure.atMs)}: {failure.message}
          </span>
        )}
        <span class="quiet">
          {sentence(scheduleOf(everyMs))} ·{' '}
          {address.startsWith('file://') ? decodeURIComponent(new URL(address).pathname) : address}
        </span>
        {(isBusy || progress) && (
          <progress aria-label={name} {...(progress?.total && { max: progress.total, value: progress.done })} />
        )}
      </div>
      {mayWrite && (
        <span class="actions">
          <button
            type="button"
            disabled={isBusy || progress !== null || lastSuccessMs === null}
            onClick={() => start(check)}
          >
            Verify
          </button>
          <button type="button" disabled={isBusy || progress !== null} onClick={() => start(run)}>
            Back up now
          </button>
        </span>
      )}
    </li>
  )
}

function scheduleOf(everyMs: number | null): string {
  if (everyMs === null) return 'runs on request'
  const units = { day: 86_400_000, hour: 3_600_000, minute: 60_000 }
  const [unit, ms] = Object.entries(units).find(([, size]) => everyMs % size === 0) ?? ['second', 1000]
  return `runs every ${everyMs === ms ? unit : plural(everyMs / ms, unit)}`
}

function Snapshots({ mayWrite }: { mayWrite: boolean }): JSX.Element {
  const { value: snapshots, error, reload } = useLoaded<Snapshot[]>(queryOf('snapshots'), { everyMs: REFRESH_MS })
  const [step, setStep] = useState<'naming' | 'creating'>()
  const create = (name: string): void => {
    setStep('creating')
    attempt(async () => {
      const { missingFiles } = await work<{ missingFiles?: number }>('createSnapshot', { name }).finally(() =>
        setStep(undefined),
      )
      const warning = missingFiles ? ` No connected device has the contents of ${missingFiles} of its files.` : ''
      notify(`Created the snapshot “${name}”.${warning}`)
      reload()
    })
  }
  const remove = ({ name, createdMs, files, bytes: size }: Snapshot): void =>
    attempt(async () => {
      const text = `The snapshot has ${plural(files, 'file')} (${bytes(size)}), and is deleted on all devices. Your current files do not change.`
      if (!(await choose(`Delete the snapshot “${name}”?`, text, ['Delete snapshot']))) return
      const now = await get<Snapshot[]>(queryOf('snapshots'))
      if (!now.some((one) => one.name === name && one.createdMs === createdMs))
        throw new Error(`The snapshot “${name}” was deleted or replaced meanwhile.`)
      await call('removeSnapshot', { name })
      notify(`Deleted the snapshot “${name}”.`)
      reload()
    })
  return (
    <>
      <h2>Snapshots</h2>
      <p class="quiet">
        A snapshot keeps the drive as it is now, until you delete the snapshot. It takes space only for files that
        change afterwards.
      </p>
      {!snapshots && <Pending error={error} />}
      <ul class="cards">
        {[...(snapshots ?? [])].reverse().map((snapshot) => (
          <li class="wrapping" key={snapshot.name}>
            <Icon name="archive" />
            <div>
              <strong>{snapshot.name}</strong>
              <span class="quiet">
                {dayAndTime(snapshot.createdMs)} · {plural(snapshot.files, 'file')}, {bytes(snapshot.bytes)}
                {snapshot.path !== '/' && ` · only ${snapshot.path}`}
              </span>
            </div>
            <span class="actions">
              <a
                class="button"
                href={hashOf({ place: [below(SNAPSHOTS, snapshot.name), placeOfPath(snapshot)].join('/') })}
              >
                Browse
              </a>
              {mayWrite && (
                <button type="button" onClick={() => remove(snapshot)}>
                  Delete
                </button>
              )}
            </span>
          </li>
        ))}
      </ul>
      {mayWrite && (
        <p class="actions facts">
          <button type="button" disabled={step === 'creating'} onClick={() => setStep('naming')}>
            <Icon name="add" />
            {step === 'creating' ? 'Creating…' : 'New snapshot'}
          </button>
        </p>
      )}
      {step === 'naming' && (
        <Prompt
          title="New snapshot"
          label="Name"
          // This locale formats a date as 2026-05-01.
          value={new Date().toLocaleDateString('sv')}
          action="Create"
          onDone={create}
          onClose={() => setStep(undefined)}
        />
      )}
    </>
  )
}

/** The status view: data safety, traffic and maintenance. */
import type { JSX } from 'preact'
import { useState } from 'preact/hooks'
import { work } from './api.js'
import { Chain } from './chain.js'
import type { DriveState } from './drive-state.js'
import { ago, bytes, number, plural, sentence } from './format.js'
import { Icon } from './icons.js'
import { lazy, Pending } from './loading.js'
import { Mailboxes } from './mailboxes.js'
import { attempt, notify } from './notices.js'
import { safetyOf } from './safety.js'
import { storedBytes } from './stored-bytes.js'
import type { Finding, Progress, Session, Status } from './types.js'
import { WithCommands } from './with-commands.js'
import { Checklist } from './checklist.js'

const ICONS = { safe: 'shield', busy: 'time', warning: 'alert', danger: 'alert' } as const

const Plots = lazy(async () => (await import('./plots.js')).Plots)

export function StatusView({
  drive: { status, error },
  session,
}: {
  drive: DriveState
  session: Session
}): JSX.Element {
  if (!status)
    return (
      <main class="sheet" tabIndex={0}>
        <h1>Status</h1>
        <Pending error={error} />
      </main>
    )
  const safety = safetyOf(status)
  return (
    <main class="sheet" tabIndex={0}>
      <h1>Status</h1>
      <p class={`verdict ${safety.level}`}>
        <Icon name={ICONS[safety.level]} size={28} />
        <Statement finding={safety} />
      </p>
      {safety.others.map((finding) => (
        <p class="hint" key={finding.text}>
          <Icon name={ICONS[finding.level]} />
          <Statement finding={finding} />
        </p>
      ))}
      {status.warnings?.map((text) => (
        <p class="hint" key={text}>
          <Icon name="alert" />
          <span>
            <WithCommands text={sentence(text)} />
          </span>
        </p>
      ))}
      <p class="facts quiet">
        The drive has {plural(status.files, 'file')} ({bytes(status.logicalBytes)}). File contents take{' '}
        {bytes(storedBytes(status))} on this device, where identical data is stored once, and{' '}
        {bytes(status.disk.freeBytes)} are free.
      </p>
      <Checklist items={status.checklist} />
      {status.order === 'chain' && <Chain />}
      {status.mailboxes && <Mailboxes mailboxes={status.mailboxes} mayWrite={session.mayWrite} />}
      <h2>Recent activity</h2>
      <Plots status={status} />
      {session.mayWrite && <Maintenance status={status} />}
    </main>
  )
}

function Statement({ finding: { code, text, advice } }: { finding: Finding }): JSX.Element {
  return (
    <span>
      {text}
      {advice && (
        <small class="advice">
          {code === 'conflicts' ? <a href="#conflicts">Review the conflicts</a> : <WithCommands text={advice} />}
          {code === 'backup' && (
            <>
              {' '}
              <a href="#backups">Open Backups</a>
            </>
          )}
        </small>
      )}
    </span>
  )
}

/** The fields of the reports of scrub, mend and gc. Each report has some of them. */
type Report = Record<'found' | 'mended' | 'chunks' | 'fetched' | 'bytesFreed', number> & {
  left?: { damaged: number; missing: number }
}

const TASKS: { name: string; args?: object; text: string; about: string; said(report: Report): string }[] = [
  {
    name: 'scrub',
    text: 'Verify data',
    about: 'Reads all data on this device and replaces damaged data with copies from other devices.',
    said: (r) =>
      r.found
        ? `Found ${plural(r.found, 'damaged chunk')} and repaired ${number(r.mended)}.`
        : `Verified ${plural(r.chunks, 'chunk')} and found no damage.`,
  },
  {
    name: 'mend',
    text: 'Repair',
    about: 'Downloads damaged or missing data from other devices.',
    said: (r) =>
      `Recovered ${plural(r.mended + r.fetched, 'chunk')}.${r.left?.damaged || r.left?.missing ? ' Some data is still damaged or missing.' : ''}`,
  },
  {
    name: 'gc',
    args: { keepHistory: true },
    text: 'Free space',
    about: 'Releases the space of deleted files that the history no longer keeps.',
    said: (r) => `Freed ${bytes(r.bytesFreed)}.`,
  },
]

function Maintenance({ status }: { status: Status }): JSX.Element {
  const [running, set] = useState<{ name: string; progress?: Progress; stop: AbortController }>()
  const begin = (task: (typeof TASKS)[number]): void =>
    attempt(async () => {
      const stop = new AbortController()
      set({ name: task.name, stop })
      try {
        notify(
          task.said(
            await work<Report>(
              task.name,
              task.args ?? {},
              (progress) => set({ name: task.name, progress, stop }),
              stop.signal,
            ),
          ),
        )
      } catch (error) {
        if (!stop.signal.aborted) throw error
      } finally {
        set(undefined)
      }
    })
  const { last } = status.scrub
  return (
    <>
      <h2>Maintenance</h2>
      <p class="quiet">
        dfs runs these tasks automatically in the background.
        {last && ` All data on this device was last verified ${ago(last.endedMs)}.`}
      </p>
      <ul class="cards">
        {TASKS.map((task) => {
          const now = running?.name === task.name ? running : undefined
          return (
            <li key={task.name}>
              <div>
                <strong>{task.text}</strong>
                <span class="quiet">{task.about}</span>
                {now && (
                  <progress
                    aria-label={task.text}
                    {...(now.progress?.total && { max: now.progress.total, value: now.progress.done })}
                  />
                )}
              </div>
              {now ? (
                <button type="button" key="stop" onClick={() => now.stop.abort()}>
                  Stop
                </button>
              ) : (
                <button type="button" disabled={running !== undefined} onClick={() => begin(task)}>
                  Start
                </button>
              )}
            </li>
          )
        })}
      </ul>
    </>
  )
}

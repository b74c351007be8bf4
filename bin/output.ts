/** What people see: progress, sizes, names that cannot harm a terminal. */
import type { OnProgress, Progress } from '../lib/api.js'

const UNITS = ['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB']
/** Fast enough to look alive, slow enough to cost nothing. */
const PROGRESS_INTERVAL_MS = 100
/** Quick work shows none. */
const PROGRESS_DELAY_MS = 500
const BAR_CHARS = 16

export function formatBytes(bytes: number): string {
  let unit = 0
  while (bytes >= 1024 && unit < UNITS.length - 1) {
    bytes /= 1024
    unit++
  }
  return unit === 0 ? `${bytes} B` : `${bytes.toFixed(bytes < 10 ? 1 : 0)} ${UNITS[unit]}`
}

let hasResults = false

/** Whether anything was written that was asked for. What a command tells people about its work (`say`) may go unread. */
export function isOutputAwaited(): boolean { return hasResults }

/** Waits while the reader of a pipe is slow. */
export async function write(data: string | Buffer): Promise<void> {
  hasResults = true
  const { stdout } = process
  if (stdout.write(data) || stdout.errored) return
  await new Promise<void>((resolve) => {
    const go = () => {
      stdout.off('drain', go).off('error', go)
      resolve()
    }
    // Whoever watches the output ends the command on an error.
    stdout.on('drain', go).on('error', go)
  })
}

export async function writeLine(text: string): Promise<void> {
  await write(`${text}\n`)
}

export async function writeJson(value: unknown): Promise<void> {
  await writeLine(JSON.stringify(value, null, process.stdout.isTTY ? 2 : undefined))
}

/** On a terminal control characters are shown, not obeyed: names come from others too. Else the bytes as they are. */
export function printable(name: Buffer | string): Buffer | string {
  return process.stdout.isTTY ? visible(name) : name
}

export function visible(name: Buffer | string): string {
  // eslint-disable-next-line no-control-regex
  return name.toString().replace(/[\u0000-\u001f\u007f-\u009f]/g, (c) => `\\x${c.charCodeAt(0).toString(16).padStart(2, '0')}`)
}

export { nameFields, pathFields } from '../lib/util/names.js'

export interface ProgressLine {
  /** Whether anybody may see it. */
  readonly isShown: boolean
  readonly update: OnProgress
  /** Makes room for a message. The next update shows the line again. */
  clear(): void
  /** Clears the line; nothing is shown after. */
  end(): void
}

/** On standard error if that is a terminal, else nothing. `write`: to a terminal, whatever standard error is. */
export function progressLine(isQuiet: boolean, write?: (text: string) => unknown, { hasBar = false } = {}): ProgressLine {
  if (isQuiet || !(write ?? process.stderr.isTTY)) return { isShown: false, update() {}, clear() {}, end() {} }
  const out = write ?? ((text: string) => process.stderr.write(text))
  const startMs = performance.now()
  let shownMs = 0
  let isVisible = false
  let isOver = false
  return {
    isShown: true,
    update(progress) {
      const nowMs = performance.now()
      if (isOver || nowMs - startMs < PROGRESS_DELAY_MS || nowMs - shownMs < PROGRESS_INTERVAL_MS) return
      shownMs = nowMs
      isVisible = true
      const width = process.stderr.columns || 80
      const bar = hasBar && progress.total > 0 ? `[${'#'.repeat(BAR_CHARS * Math.min(1, progress.done / progress.total)).padEnd(BAR_CHARS)}] ` : ''
      out(`\r\x1b[K${(bar + formatProgress(progress, (nowMs - startMs) / 1000)).slice(0, width - 1)}`)
    },
    clear() {
      if (isVisible) out('\r\x1b[K')
    },
    end() {
      isOver = true
      if (isVisible) out('\r\x1b[K')
    },
  }
}

/** With the rate and the time left, as far as they can be told by how it went until now. */
export function formatProgress({ phase, done, total, unit }: Progress, seconds: number): string {
  if (done === 0 && total === 0) return visible(phase)
  const amount = (n: number) => (unit === 'bytes' ? formatBytes(n) : `${n} ${unit}`)
  const share = total > 0 ? ` of ${amount(total)} (${Math.min(100, Math.floor((100 * done) / total))} %)` : ''
  const speed = seconds > 0 ? Math.round(done / seconds) : 0
  const rate = speed > 0 && (unit === 'bytes' || unit === 'files') ? `, ${unit === 'bytes' ? formatBytes(speed) : speed}/s` : ''
  const left = total > done && speed > 0 ? `, ${formatLeft((total - done) / speed)} left` : ''
  return `${amount(done)}${share}${rate}${left}  ${visible(phase)}`
}

function formatLeft(seconds: number): string {
  if (seconds < 90) return `${Math.ceil(seconds)} s`
  return seconds < 5400 ? `${Math.ceil(seconds / 60)} min` : `${(seconds / 3600).toFixed(1)} h`
}

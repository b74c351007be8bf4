/** Shows the progress of a daemon's shutdown: one updating line on a terminal, otherwise an occasional new line. */
import type { Progress } from '../lib/api.js'
import { formatProgress, progressLine, visible, type ProgressLine } from './output.js'

/** Delay before the first line. It doubles after each line, up to a minute, so that the lines do not flood a log. */
const FIRST_MS = 2000
const LONGEST_MS = 60_000

/** `write` writes to standard error, which may or may not be a terminal. */
export function leaveProgress(
  isQuiet: boolean,
  write: (text: string) => unknown = (text) => process.stderr.write(text),
  isTerminal = process.stderr.isTTY,
): Omit<ProgressLine, 'clear'> {
  if (isQuiet) return progressLine(true)
  let phase: string | undefined
  let line: Omit<ProgressLine, 'clear'> | undefined
  let isOver = false
  return {
    isShown: true,
    update(progress) {
      if (isOver) return
      // Each phase has a rate of its own.
      if (progress.phase !== phase) {
        line?.end()
        line = isTerminal ? progressLine(false, write) : lines(write)
        phase = progress.phase
      }
      line!.update(progress)
    },
    end() {
      isOver = true
      line?.end()
    },
  }
}

function lines(write: (text: string) => unknown): Omit<ProgressLine, 'clear'> {
  const startMs = performance.now()
  let waitMs = FIRST_MS
  let nextMs = startMs + waitMs
  return {
    isShown: true,
    update(progress: Progress) {
      const nowMs = performance.now()
      if (nowMs < nextMs) return
      waitMs = Math.min(2 * waitMs, LONGEST_MS)
      nextMs = nowMs + waitMs
      write(
        `dfs: ${visible(progress.phase)}: ${formatProgress({ ...progress, phase: '' }, (nowMs - startMs) / 1000).trimEnd()}\n`,
      )
    },
    end() {},
  }
}

/** Writes the log and the shutdown progress of a foreground daemon, so that they do not garble each other. */
export function foreground(
  write: (text: string) => unknown,
  isTerminal: boolean,
): { line(text: string): void; progress: Omit<ProgressLine, 'clear'> } {
  let isShown = false
  const progress = leaveProgress(
    false,
    (text) => {
      isShown = isTerminal
      write(text)
    },
    isTerminal,
  )
  return {
    progress,
    line(text) {
      write(isShown ? `\r\x1b[K${text}` : text)
      isShown = false
    },
  }
}

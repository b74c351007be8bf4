/** The tables that `npm run bench` prints after the speeds: the comparison with gocryptfs, and the CPU time. */
import type { Phase } from './phases.js'
import { median, type Values } from './report.js'

const PEER = 'gocryptfs'
/** The kernel's cache answers these, or they measure a latency, so they stay out of the mean. */
const UNCOUNTED = new Set(['big-read-warm', 'stat-warm', 'git-status', 'fsync-latency'])

function columns(cells: string[][]): string {
  const widths = cells[0].map((_, i) => Math.max(...cells.map((row) => row[i].length)))
  const padded = (cell: string, i: number): string => (i === 0 ? cell.padEnd(widths[i]) : cell.padStart(widths[i]))
  return cells.map((row) => row.map(padded).join('  ')).join('\n')
}

/** Each target's speed as a multiple of that of gocryptfs: the medians of the rounds' ratios, and their geometric mean. */
export function comparison(phases: readonly Phase[], values: Record<string, Values>, targets: string[]): string {
  const counted = phases.filter(({ id }) => !UNCOUNTED.has(id))
  if (!targets.includes(PEER) || counted.length === 0) return ''
  const others = targets.filter((name) => name !== PEER)
  const times = ({ id, moreIsBetter }: Phase, target: string, from = 0, to = Infinity): number =>
    median(
      values[id][target]
        .map((value, round) => (value / values[id][PEER][round]) ** (moreIsBetter ? 1 : -1))
        .slice(from, to),
    )
  const means = (from?: number, to?: number): string[] =>
    others.map((target) =>
      (counted.reduce((product, phase) => product * times(phase, target, from, to), 1) ** (1 / counted.length)).toFixed(
        2,
      ),
    )
  const hasLaterRounds = values[counted[0].id][PEER].length > 1
  return columns([
    [`speed, times ${PEER}`, ...others],
    ...counted.map((phase) => [phase.title, ...others.map((target) => times(phase, target).toFixed(2))]),
    [`geometric mean of ${counted.length} rows`, ...means()],
    ...(hasLaterRounds
      ? [
          ['in the first round after the mount', ...means(0, 1)],
          ['in later rounds', ...means(1)],
        ]
      : []),
  ])
}

/** `cpuUs` is by phase, target and round. */
export function cpuTable(phases: readonly Phase[], cpuUs: Record<string, Values>): string {
  const measured = phases.filter(({ id }) => id in cpuUs)
  if (measured.length === 0) return ''
  const daemons = Object.keys(cpuUs[measured[0].id]).sort()
  return columns([
    ['µs of CPU time of all daemons for an operation, file or MiB', ...daemons],
    ...measured.map(({ id, title }) => [title, ...daemons.map((name) => median(cpuUs[id][name]).toFixed(0))]),
  ])
}

import type { Command } from 'commander'
import { readFileSync } from 'node:fs'
import { release } from 'node:os'
import { join } from 'node:path'
import { plural } from '../../lib/status/wording.js'
import { packageRoot } from '../../lib/util/installation.js'
import { readNote } from '../../lib/util/note-file.js'
import { run, type GlobalOptions } from '../context.js'
import { runChecks, type Check, type CheckName } from '../doctor/checks.js'
import { EXIT } from '../exit-codes.js'
import { storeCommands } from '../here.js'
import { visible, writeJson, writeLine } from '../output.js'
import { aboutStore } from '../own-store.js'
import { writeReport } from '../doctor/report.js'
import { expandHome } from '../../lib/config.js'
import type { ChecklistItem } from '../../lib/api.js'

interface Options extends GlobalOptions {
  json?: boolean
  report?: string | true
}

const TITLES: Record<CheckName, string> = {
  fuse: 'FUSE',
  store: 'Store',
  daemon: 'Daemon',
  clock: 'Clock',
  port: 'Port',
  dht: 'DHT',
  devices: 'Devices',
  versions: 'Versions',
  faults: 'Faults',
  indexers: 'Indexers',
  copies: 'Copies',
}
const RESULTS: Record<Check['result'], string> = { ok: 'ok', warning: 'warning', failed: 'FAILED', skipped: 'skipped' }
const COLUMN = 10

export function define(command: Command): void {
  command
    .description(
      `Checks for common problems and says how to fix them: FUSE and its permissions, the disk of the store, the
daemon, the clock, the listening port, whether the DHT and the other devices can be reached, and their versions of dfs.
It also shows recent restarts, internal errors, and desktop searches that would download the whole drive.
If the store has a passphrase, it warns of programs that copy files or their names out of the mount.
It changes nothing, and works without a drive or a daemon.

The output contains no keys and no file names, so you can attach it to a bug report. It may contain the names and
network addresses of your devices. The exit code is 1 if a check failed, and 0 if there are only warnings.`,
    )
    .option(
      '--report [file]',
      'also write a file for a bug report, with versions, settings and stack traces, but no keys, addresses or names',
    )
    .option('--json', 'print the results as JSON')
    .addHelpText(
      'after',
      `
Examples:
  dfs doctor
  dfs doctor --report
  dfs doctor --json | jq '.checks[] | select(.result == "failed")'`,
    )
    .action((options: Options) =>
      run(command, async ({ config }) => {
        const { checks, checklist } = await runChecks(config)
        // The placeholder keeps the store's path out of bug reports.
        if (config.storeFrom === 'option')
          for (const check of checks) check.fix &&= aboutStore(check.fix, 'STORE', storeCommands(command))
        if (config.storeFrom === 'option')
          for (const item of checklist) item.advice = aboutStore(item.advice, 'STORE', storeCommands(command))
        const { version } = JSON.parse(readFileSync(join(packageRoot(), 'package.json'), 'utf8')) as { version: string }
        const system = {
          dfs: version,
          commit: readNote(join(packageRoot(), 'dist/packed/commit')).trim() || 'unknown',
          node: process.versions.node,
          os: `${process.platform} ${release()}`,
          arch: process.arch,
        }
        const isOk = checks.every(({ result }) => result !== 'failed')
        const file = options.report === true ? undefined : options.report
        const report =
          options.report === undefined
            ? undefined
            : await writeReport(file && expandHome(file), config.store, system, checks)
        if (options.json) await writeJson({ isOk, system, checks, checklist, report })
        else {
          const heading = `dfs ${system.dfs} (commit ${system.commit}), Node ${system.node}, ${system.os}, ${system.arch}`
          await writeLine(
            [heading, '', ...checks.flatMap(linesOf), '', ...lackingLines(checklist), summaryOf(checks)].join('\n'),
          )
          if (report) await writeLine(`Wrote the report to ${visible(report)}.`)
        }
        return isOk ? EXIT.ok : EXIT.failure
      }),
    )
}

function linesOf({ name, result, text, fix }: Check): string[] {
  const lines = [visible(text), ...(fix === undefined ? [] : [`Fix: ${fix}`])].flatMap(wrapped)
  const label = RESULTS[result].padEnd(COLUMN) + TITLES[name]
  return lines.map((line, i) => (i === 0 ? label : '').padEnd(2 * COLUMN) + line)
}

function lackingLines(checklist: readonly ChecklistItem[]): string[] {
  const lines = checklist
    .filter(({ isDone }) => !isDone)
    .flatMap(({ title, advice }) =>
      wrapped(advice).map((line, i) => (i === 0 ? `  ${title}` : '').padEnd(2 * COLUMN) + line),
    )
  return lines.length > 0 ? ['A safe drive also needs:', ...lines, ''] : []
}

/** Breaks a text to fit beside the labels on a terminal, but never within a command in backticks. */
function wrapped(text: string): string[] {
  const width = (process.stdout.columns || Infinity) - 2 * COLUMN
  const lines: string[] = []
  for (const word of text.match(/(?:`[^`]*`|\S)+/g) ?? []) {
    const last = lines.at(-1)
    if (last !== undefined && last.length + 1 + word.length <= width) lines[lines.length - 1] = `${last} ${word}`
    else lines.push(word)
  }
  return lines
}

function summaryOf(checks: readonly Check[]): string {
  const count = (wanted: Check['result']): number => checks.filter(({ result }) => result === wanted).length
  const [failures, warnings] = [count('failed'), count('warning')]
  if (failures + warnings === 0) return 'No problems found.'
  return `${failures === 0 ? 'No check' : plural(failures, 'check')} failed${warnings > 0 ? `; ${plural(warnings, 'warning')}` : ''}.`
}

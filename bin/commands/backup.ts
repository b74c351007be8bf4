import type { Command } from 'commander'
import type {
  AddBackupOptions,
  BackupCheck,
  BackupContents,
  BackupReport,
  BackupSet,
  BackupStatus,
} from '../../lib/api/backups.js'
import { keepText } from '../../lib/backup/keep.js'
import { fail } from '../../lib/errors.js'
import { aheadAdvice, aheadState, backupRemarks, leftOutState } from '../../lib/status/backup-warnings.js'
import { untilAborted } from '../../lib/util/until-aborted.js'
import { noteMinutes } from '../amounts.js'
import { readAddress } from '../backend-option.js'
import { confirmRetention } from '../backup-retention.js'
import { confirmLoss, shouldAsk } from '../confirm-loss.js'
import { run, usage, type Context, type GlobalOptions } from '../context.js'
import { EXIT } from '../exit-codes.js'
import { keyFromInput } from '../key-input.js'
import { formatBytes, formatProgress, visible, writeJson, writeLine } from '../output.js'
import { formatAge, writeTable } from '../table.js'
import { formatSpan, formatTime } from '../time.js'
import { readSpan } from '../../lib/util/amounts.js'
import { shownAddress } from '../../lib/store/backends/load.js'

interface Options extends GlobalOptions {
  every?: string
  checkEvery?: string
  keepDaily?: string
  keepWeekly?: string
  keepMonthly?: string
  keepAll?: boolean
  takeOver?: boolean
  yes?: boolean
  data?: boolean
  from?: string
  json?: boolean
}

interface Request {
  context: Context
  name: string | undefined
  target: string | undefined
  options: Options
}

const ACTIONS: Record<string, { takes: (keyof Options)[]; act(request: Request): Promise<number | void> }> = {
  add: {
    takes: ['every', 'checkEvery', 'keepDaily', 'keepWeekly', 'keepMonthly', 'keepAll', 'takeOver', 'yes'],
    act: add,
  },
  run: { takes: ['json'], act: runNow },
  list: { takes: ['from', 'json'], act: list },
  check: { takes: ['data', 'json'], act: check },
  release: { takes: ['yes'], act: release },
  remove: { takes: [], act: remove },
}

export function define(command: Command): void {
  command
    .description(
      `Backs up the whole drive to a folder, such as a USB disk, or to an S3 bucket. Backups are encrypted
and incremental, and deleting files on the drive does not affect them. Each run adds a set: the
drive as it was at that moment. The daemon runs backups on their schedule.

To restore, you need only the drive's key and the target: see --from in \`dfs join --help\`. Keep a
copy of the output of \`dfs key\` in a safe place.`,
    )
    .option('--every <interval>', 'with add: how often the daemon runs it, such as 6h, or never (default: 1d)')
    .option(
      '--check-every <interval>',
      'with add: how often the daemon verifies 2% of the data, or never (default: 7d)',
    )
    .option('--keep-daily <count>', 'with add: keep the last set of this many days (default: 7)')
    .option('--keep-weekly <count>', 'with add: keep the last set of this many weeks (default: 4)')
    .option('--keep-monthly <count>', 'with add: keep the last set of this many months (default: 12)')
    .option('--keep-all', 'with add: never delete anything from the target')
    .option('--take-over', 'with add: use a target that another device has been writing to')
    .option('-y, --yes', 'with add or release: do not ask before existing sets expire')
    .option('--data', 'with check: also read and verify all file contents')
    .option(
      '--from <target>',
      'with list: the sets in this target; reads the key from standard input, and needs no store',
    )
    .option('--json', 'with run, list or check: print JSON')
    .addHelpText(
      'after',
      `
Actions:
  add NAME TARGET   add a backup, or replace its options. TARGET is a folder,
                    s3://BUCKET/PREFIX?endpoint=URL&region=NAME, or plugin:PACKAGE. Access keys
                    are read and saved as for dfs backend. Leaving out a --keep option never
                    shortens the retention that the target has
  run [NAME]        run one backup now, or all of them
  list [NAME]       list the backups of this device (the default), or the sets of one
  check [NAME]      look for missing and damaged data; exits with code 5 if there is any
  release NAME      let the sets expire that are kept because they have changes that this device
                    lacks, for example after it was put back from an old image
  remove NAME       stop making this backup; its sets stay in the target

Examples:
  dfs backup add usb /media/usb/dfs && dfs backup run
  dfs backup add cloud 's3://my-bucket/dfs?region=eu-central-1' --every 6h --keep-all
  dfs backup check --data
  dfs backup list --from /media/usb/dfs < drive.key
  dfs join - --from /media/usb/dfs < drive.key`,
    )
    .action((action: string | undefined, name: string | undefined, target: string | undefined, options: Options) =>
      run(command, (context) => {
        const verb = action ?? 'list'
        if (verb === 'restore') throw usage('to restore a backup, run dfs --store NEW join KEY --from TARGET')
        if (!Object.hasOwn(ACTIONS, verb))
          throw usage(`backup expects add, run, list, check, release or remove, not '${verb}'`)
        const { takes, act } = ACTIONS[verb]
        for (const option of command.options) {
          const key = option.attributeName() as keyof Options
          const isOwn = Object.values(ACTIONS).some((other) => other.takes.includes(key))
          if (isOwn && options[key] !== undefined && !takes.includes(key))
            throw usage(`backup ${verb} does not take ${option.long}`)
        }
        if (verb !== 'add' && target !== undefined) throw usage(`backup ${verb} takes only one name`)
        return act({ context, name, target, options })
      }),
    )
}

async function add({ context, name, target, options }: Request): Promise<void> {
  if (name === undefined || target === undefined)
    throw usage('backup add requires a name and a target, as in dfs backup add usb /media/usb/dfs')
  if (context.config.node) throw usage('cannot add a backup to a remote device; run the command there')
  const wanted: AddBackupOptions = {
    everyMs: parseEvery(context, '--every', options.every),
    checkEveryMs: parseEvery(context, '--check-every', options.checkEvery),
    keepDaily: parseCount('--keep-daily', options.keepDaily),
    keepWeekly: parseCount('--keep-weekly', options.keepWeekly),
    keepMonthly: parseCount('--keep-monthly', options.keepMonthly),
    keepAll: options.keepAll,
    takeOver: options.takeOver,
    ...(await readAddress(target, { isBackup: true })),
  }
  const drive = await context.drive()
  await confirmRetention(context, name, wanted, options)
  const { notices } = await drive.addBackup(name, wanted)
  if (!context.quiet) for (const notice of notices) context.notice(notice)
  const { everyMs } = (await drive.backups()).find((backup) => backup.name === name)!
  const schedule =
    everyMs === null ? '' : ` While the daemon is running, it repeats the backup every ${formatSpan(everyMs)}.`
  context.say(`Added the backup ${name}. Run \`dfs backup run ${name}\` to start it now.${schedule}`)
  context.say('A backup cannot be restored without the key. Keep a copy of the output of `dfs key` in a safe place.')
}

const INTERVALS = new Map(Object.entries({ hourly: '1h', daily: '1d', weekly: '7d', monthly: '30d' }))

function parseEvery(context: Context, option: string, text: string | undefined): number | null | undefined {
  if (text === undefined) return undefined
  if (text.trim().toLowerCase() === 'never') return null
  const span = readSpan(INTERVALS.get(text) ?? text)
  if ('problem' in span) throw usage(`${option}: '${text}' ${span.problem}`)
  noteMinutes(context, option, text)
  return Math.round(span.value)
}

function parseCount(option: string, text: string | undefined): number | undefined {
  if (text === undefined) return undefined
  if (!/^\d{1,6}$/.test(text)) throw usage(`${option} expects a number, such as 7, not '${text}'`)
  return Number(text)
}

async function remove({ context, name }: Request): Promise<void> {
  if (name === undefined) throw usage('backup remove requires the name of a backup')
  await (await context.drive()).removeBackup(name)
  context.say(`Removed the backup ${visible(name)}. Its sets are still in the target, and can be restored.`)
}

async function release({ context, name, options }: Request): Promise<void> {
  if (name === undefined) throw usage('backup release requires the name of a backup')
  const drive = await context.drive()
  const sets = await aheadSetsOf(context, name)
  if (sets && shouldAsk(options))
    await confirmLoss(
      `The backup ${name} ${aheadState(sets)}. The changes are lost when those sets expire.`,
      'Release them?',
    )
  await drive.releaseBackupSets(name, sets?.map(({ id }) => id) ?? [])
  context.say(
    sets
      ? `Released ${counted(sets.length)}, which will now expire like any other.`
      : `The backup ${name} has no sets to release.`,
  )
}

async function aheadSetsOf(context: Context, name: string): Promise<BackupSet[] | undefined> {
  return (await (await context.drive()).backups()).find((backup) => backup.name === name)?.aheadSets
}

/** Calls `work` for the named backup or for all. The failure of one backup does not stop the others. */
async function forEachBackup<Result extends object>(
  { context, name, options }: Request,
  work: (name: string) => Promise<Result>,
  tell: (name: string, result: Result) => unknown,
): Promise<Result[]> {
  const names = name === undefined ? (await (await context.drive()).backups()).map((backup) => backup.name) : [name]
  if (names.length === 0) throw fail('ENOENT', 'this device has no backups; add one with dfs backup add NAME TARGET')
  const results: (Result & { name: string })[] = []
  for (const one of names) {
    try {
      const result = await work(one)
      results.push({ name: one, ...result })
      if (!options.json) await tell(one, result)
    } catch (error) {
      if (names.length === 1 || context.signal.aborted) throw error
      context.warn(error)
    }
  }
  if (options.json) await writeJson(results)
  return results
}

const counted = (sets: number): string => `${sets} ${sets === 1 ? 'set' : 'sets'}`

async function runNow(request: Request): Promise<void> {
  const { context } = request
  const drive = await context.drive()
  const tell = async (
    name: string,
    { set, isUnchanged, writtenBytes, removedSets, leftOut }: BackupReport,
  ): Promise<void> => {
    const time = formatTime(set.timeMs)
    const done = isUnchanged
      ? `nothing has changed since the set of ${time}`
      : `saved the set of ${time}, ${formatBytes(writtenBytes)} written`
    context.say(`${name}: ${done}${removedSets > 0 ? `; ${counted(removedSets)} expired` : ''}.`)
    if (leftOut) context.notice(`the backup ${name} ${leftOutState(leftOut)}; run it again when they have arrived`)
    const ahead = await aheadSetsOf(context, name)
    if (ahead) context.notice(`the backup ${name} ${aheadState(ahead)}. ${aheadAdvice(name, ahead)}`)
  }
  await forEachBackup(
    request,
    (name) => context.working((update) => drive.runBackup(name, update, context.signal)),
    tell,
  )
}

async function check(request: Request): Promise<number> {
  const { context, options } = request
  const { data = false } = options
  const drive = await context.drive()
  const tell = async (
    name: string,
    { sets, problems, repaired = [], paths, readBytes }: BackupCheck,
  ): Promise<void> => {
    for (const object of repaired) context.say(`damaged, but replaced by a later run: ${visible(object)}`)
    if (sets.length === 0) return context.notice(`the backup ${name} has no set; run dfs backup run ${name}`)
    if (sets.at(-1)!.isIncomplete)
      context.notice(`the newest set of the backup ${name} is incomplete; dfs backup run ${name} names the files`)
    if (problems.length === 0)
      return context.say(`${name}: checked ${counted(sets.length)}, ${formatBytes(readBytes)} read: no problems found.`)
    for (const { object, problem } of problems) await writeLine(`${problem}: ${visible(object)}`)
    for (const { timeMs, isDamaged } of sets) if (isDamaged) await writeLine(`affected set: ${formatTime(timeMs)}`)
    for (const path of paths) await writeLine(`affected file: ${visible(path)}`)
    const newest = sets.at(-1)?.isDamaged === false ? ', but its newest set is intact' : ''
    context.notice(`the backup ${name} is damaged${newest}; check its disk, then run dfs backup run ${name}`)
  }
  const checks = await forEachBackup(
    request,
    (name) => context.working((update) => drive.checkBackup(name, { data }, update, context.signal)),
    tell,
  )
  return checks.some(({ problems }) => problems.length > 0) ? EXIT.damaged : context.exitCode
}

async function listTarget({ context, name, options }: Request, target: string): Promise<void> {
  if (name !== undefined) throw usage('backup list takes either a name or --from')
  const from = await readAddress(target, { isBackup: true })
  const key = await untilAborted(context.signal, keyFromInput(context))
  const { listSets } = await import('../../lib/backup/list-sets.js')
  const contents = await listSets(key, { ...from, signal: context.signal })
  await writeSets(context, contents, options)
  if (contents.unreadableSets > 0)
    context.notice(`not listed: ${counted(contents.unreadableSets)}, damaged or in need of a newer key`)
}

async function writeSets(context: Context, contents: BackupContents, { json }: Options): Promise<void> {
  if (json) return writeJson(contents)
  for (const { id, timeMs, isIncomplete, isAhead } of contents.sets) {
    const notes = `${isIncomplete ? ' (incomplete)' : ''}${isAhead ? ' (has changes that this device lacks)' : ''}`
    await writeLine(`${formatTime(timeMs)}  ${id}  ${formatAge(timeMs)}${notes}`)
  }
  context.say(`${counted(contents.sets.length)}, ${formatBytes(contents.storedBytes)} in the target.`)
}

async function list(request: Request): Promise<void> {
  const { context, name, options } = request
  if (options.from !== undefined) return listTarget(request, options.from)
  const drive = await context.drive()
  if (name !== undefined) return writeSets(context, await drive.backupSets(name), options)
  const backups = await drive.backups()
  if (options.json) return writeJson(backups)
  if (backups.length === 0) return context.say('This device has no backups. Add one with `dfs backup add NAME TARGET`.')
  await writeTable([['NAME', 'TARGET', 'EVERY', 'KEEPS', 'LAST BACKUP'], ...backups.map(rowOf)])
  for (const { name, progress, failure } of backups) {
    if (progress) await writeLine(`${name} is running: ${formatProgress(progress, 0)}`)
    if (failure) await writeLine(`${name} failed ${formatAge(failure.atMs)}: ${visible(failure.message)}`)
  }
}

function rowOf(backup: BackupStatus): string[] {
  const { name, address, everyMs, keep, lastSuccessMs, isOverdue } = backup
  const remarks = [...(isOverdue ? ['overdue'] : []), ...backupRemarks(backup)].join(', ')
  return [
    name,
    shownAddress(address),
    everyMs === null ? 'never' : formatSpan(everyMs),
    keepText(keep),
    (lastSuccessMs === null ? 'none' : formatAge(lastSuccessMs)) + (remarks && ` (${remarks})`),
  ]
}

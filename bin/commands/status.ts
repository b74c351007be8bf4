import type { Command } from 'commander'
import { SERVER_TITLES, SERVERS } from '../../lib/client/http-request.js'
import type { DriveStatus, Locality, QuorumStatus } from '../../lib/api.js'
import { Client } from '../../lib/client/client.js'
import { run, usage, type GlobalOptions } from '../context.js'
import { writeChunks, writeChunksJson, type NextPage } from '../chunk-listing.js'
import { namesIn, type NameOf } from '../device-names.js'
import { formatStats, statsFields } from '../listing.js'
import { formerText } from '../former.js'
import { formatBytes, pathFields, writeJson, writeLine, visible } from '../output.js'
import { discovery } from './peers.js'

interface Options extends GlobalOptions { json?: boolean; chunks?: boolean; fetch?: boolean }

export function define(command: Command): void {
  command
    .description(`Shows the drive: where it is kept and mounted, who is connected, how much is in it, and how much of
that is still to come from other devices (owed). With a path: that file, and how much of its content
is on this device, or of all below a folder.`)
    .option('--chunks', 'of a file: its SHA-256, its chunks, and the devices that have each')
    .option('--fetch', 'with --chunks: get what the SHA-256 needs from other devices')
    .option('--json', 'print one JSON object')
    .addHelpText('after', `
Examples:
  dfs status
  dfs status --json | jq .mountpoints
  dfs status /photos/1.jpg
  dfs status /photos/1.jpg --chunks`)
    .action((path: string | undefined, options: Options) => run(command, async (context) => {
      if (options.chunks && path === undefined) throw usage('--chunks wants the path of a file')
      if (options.fetch && !options.chunks) throw usage('--fetch goes with --chunks')
      const drive = await context.drive()
      if (path !== undefined) {
        const meant = await context.onePath(path)
        const stats = await drive.lstat(meant)
        const locality = stats.type === 'file' || stats.type === 'directory' ? await drive.locality(meant) : undefined
        const fields = { ...pathFields(meant), ...statsFields(stats), ...locality }
        const page: NextPage = (from) => context.working((onProgress) => drive.chunksOf(meant, { from, fetch: options.fetch ?? false }, onProgress))
        if (options.json) return options.chunks ? writeChunksJson(fields, page) : writeJson(fields)
        await writeLine(`${formatStats(stats)} ${visible(meant)}`)
        if (locality) await writeLine(formatLocality(locality))
        return options.chunks ? writeChunks(page, await namesIn(drive)) : undefined
      }
      const status = await drive.status()
      const isRunning = drive instanceof Client
      return options.json ? writeJson({ ...status, daemon: isRunning }) : writeLine(formatStatus(status, isRunning, await namesIn(drive)))
    }))
}

const PINNED = { no: 'no', itself: 'yes', below: 'yes, with a folder above it' }

function formatLocality(l: Locality): string {
  return [
    ...(l.files === 1 ? [] : [['files', String(l.files)]]),
    ['here', formatBytes(l.bytesHere)],
    ['elsewhere', formatBytes(l.bytesElsewhere)],
    ['pinned', PINNED[l.pinned]],
  ].map(([label, value]) => `${`${label}:`.padEnd(14)}${value}`).join('\n')
}

function placementLines(p: NonNullable<DriveStatus['placement']>): string[][] {
  const left = p.secondsLeft === null ? '' : p.secondsLeft < 90 ? `, ${Math.ceil(p.secondsLeft)} s to go` : `, ${Math.ceil(p.secondsLeft / 60)} min to go`
  return [
    ['copies', `${p.wanted} of each chunk${p.possible < p.wanted ? `, of which only ${p.possible} can be: too few devices take part` : ''}; room for ${formatBytes(p.usableBytes)}`],
    ['holds', `${formatBytes(p.heldBytes)} of its share${p.lacking > 0 ? `, ${p.lacking} ${p.lacking === 1 ? 'chunk' : 'chunks'} still to come` : ''}${p.isFull ? '; its disk, or its capacity, is full' : ''}`],
    ['endangered', p.copiesOwed === 0 ? endangeredWithoutDebt(p) : `${p.chunksUnder} chunks have fewer copies than wanted; ${p.copiesOwed} copies, ${formatBytes(p.bytesOwed)} are owed${left}`],
    ...(p.silent.length > 0 ? [['not heard of', `${p.silent.join(', ')}: what they hold is not known`]] : []),
  ]
}

/** No copy is owed also where no device could hold it. */
function endangeredWithoutDebt({ wanted, possible, silent }: NonNullable<DriveStatus['placement']>): string {
  if (possible < wanted) return `all chunks: they have fewer than ${wanted} ${wanted === 1 ? 'holder' : 'holders'}`
  return silent.length > 0 ? 'not known yet' : 'none: all copies are where they are to be'
}

/** Paths that the text names; --json has more. */
const MAX_LOST_PATHS = 20

function lostLines({ files, paths }: NonNullable<DriveStatus['lost']>): string[][] {
  const shown = paths.slice(0, MAX_LOST_PATHS)
  return [
    ['attention', `no device of the drive has the content of ${files === 1 ? 'this file' : `these ${files} files`}; connect a device or backup that has it, or replace or delete ${files === 1 ? 'the file' : 'them'}`],
    ...shown.map((path) => ['lost', visible(path)]),
    ...(files > shown.length ? [['lost', `and ${files - shown.length} more`]] : []),
  ]
}

function formatScrub({ rate, last, running }: DriveStatus['scrub']): string {
  const parts = [last ? `ended ${new Date(last.endedMs).toISOString()}, ${last.found === 0 ? 'nothing found' : `${last.found} bad, ${last.mended} mended`}` : 'not done yet']
  if (running) parts.push(`${formatBytes(running.bytes)} of ${formatBytes(running.totalBytes)} of the next one done${running.isHurried || rate > 0 ? '' : ', stopped'}`)
  parts.push(rate > 0 ? `${formatBytes(rate)}/s in the background` : 'off in the background')
  return parts.join('; ')
}

function votersText({ voters, mayLose }: QuorumStatus): string {
  const names = voters.map((v) => `${visible(v.name)}${v.isLeader ? ' (leads)' : v.isConnected ? '' : ' (not connected)'}`).join(', ')
  return `${names}; ${mayLose === null ? 'no majority: nothing can be changed' : `${mayLose === 0 ? 'none' : mayLose} may be lost`}`
}

function formatStatus(s: DriveStatus, isRunning: boolean, nameOf: NameOf): string {
  const { chunks, disk } = s
  return [
    ...(s.warnings ?? []).map((text) => ['attention', visible(text)]),
    ...(s.lost ? lostLines(s.lost) : []),
    ...(s.suggestions ?? []).map((text) => ['suggestion', visible(text)]),
    ['drive', `${s.drive}${s.name ? ` (${visible(s.name)})` : ''}`],
    ['device', `${s.device} (${visible(s.deviceName)})`],
    ['store', s.store],
    ['daemon', isRunning ? `process ${s.pid}, ${formatBytes(s.rssBytes)} of memory` : 'not running'],
    ['mounted on', s.mountpoints.map(({ dir, driver }) => `${dir} (${driver})`).join(', ') || 'nowhere'],
    ...SERVERS.flatMap((kind) => {
      const { url = s[kind] && `http://${s[kind]}`, publicUrl, fingerprint } = s.servers?.[kind] ?? {}
      return url ? [[SERVER_TITLES[kind], `${url}${publicUrl ? `, as ${visible(publicUrl)}` : ''}`], ...(fingerprint ? [['fingerprint', fingerprint]] : [])] : []
    }),
    ['key', s.keyKind],
    ['order', s.order || 'not known: it is sealed'],
    ...(s.quorum ? [['voters', votersText(s.quorum)]] : []),
    ['peers', s.peers.map((p) => `${visible(nameOf(p))} (${p.via})`).join(', ') || 'none connected'],
    ['network', s.network ? `TCP port ${s.network.port}; ${discovery(s.network)}` : 'off'],
    ['files', s.keyKind === 'storage' ? 'not known: they are sealed' : `${s.files}, ${formatBytes(s.logicalBytes)}`],
    ['chunks here', `${chunks.here}, ${formatBytes(chunks.hereBytes)}`],
    [s.cache.limitBytes === null ? 'chunks owed' : 'elsewhere', `${chunks.owed}, ${formatBytes(chunks.owedBytes)}`],
    ...(s.onlyHere && (s.onlyHere.files > 0 || s.onlyHere.changes > 0) ? [['only here', `${s.onlyHere.files} ${s.onlyHere.files === 1 ? 'file' : 'files'}, ${formatBytes(s.onlyHere.bytes)}, and ${s.onlyHere.changes} log ${s.onlyHere.changes === 1 ? 'entry' : 'entries'} that no other device has`]] : []),
    ...(s.copies === undefined ? [] : [['redundancy', s.copies === 0 ? 'some content is not known to be kept by any device' : `all content is on at least ${s.copies} ${s.copies === 1 ? 'device' : 'devices'}`]]),
    ...(s.placement ? placementLines(s.placement) : []),
    ...(s.network && s.network.wanted.readers > 0 ? [['waited for', `${s.network.wanted.readers} ${s.network.wanted.readers === 1 ? 'chunk' : 'chunks'} by programs, ${formatBytes(s.network.wanted.askedBytes)} asked for${s.network.wanted.nowhere > 0 ? `; ${s.network.wanted.nowhere} are with nobody who is connected` : ''}`]] : []),
    ['keeps', s.cache.limitBytes === null ? 'everything' : `a cache of ${formatBytes(s.cache.limitBytes)}, ${formatBytes(s.cache.usedBytes)} used${s.cache.pins > 0 ? `, and ${s.cache.pins} ${s.cache.pins === 1 ? 'pin' : 'pins'}` : ''}`],
    ...(s.damaged > 0 ? [['damaged', `${s.damaged} ${s.damaged === 1 ? 'chunk' : 'chunks'} here; dfs repair waits for them to be mended, and says which files are in danger`]] : []),
    ['scrub', formatScrub(s.scrub)],
    ...(formerText(s) === undefined ? [] : [['kept', formerText(s)!]]),
    ['on disk', `${formatBytes(disk.segments + disk.index + disk.wal)}, ${formatBytes(disk.freeBytes)} free`],
    ...(s.backend ? [['back end', `${s.backend.address === null ? 'content comes back from it' : visible(s.backend.address)}; ${formatBytes(s.backend.storedBytes)} there, ${formatBytes(s.backend.waitingBytes)} on its way`]] : []),
    ['not yet safe', formatBytes(s.dirtyBytes)],
    ['log', `${s.log.entries} entries, ${formatBytes(s.log.bytes)}`],
    ...(s.snapshot === undefined ? [] : [['snapshot', s.snapshot ? `of ${new Date(s.snapshot.madeMs).toISOString()}, by ${visible(s.snapshot.name)}, ${formatBytes(s.snapshot.bytes)}` : 'none yet: no device with the full key was met']]),
  ].map(([label, value]) => `${`${label}:`.padEnd(14)}${value}`).join('\n')
}

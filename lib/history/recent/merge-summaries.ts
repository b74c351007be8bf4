/** Sums up what dfs has done by itself when devices met. It reads the ops that have a reason, and stores nothing. */
import type { ChangedItem, MergeSummary, SummaryKind, SummaryLine } from '../../api/recent-changes.js'
import { slicer } from '../../clock.js'
import type { Reason } from '../../log/facts.js'
import { Folders } from '../folders.js'
import { changeId, MAX_IDS, type OpRange } from './change-id.js'
import { itemsOf } from './describe-run.js'
import { effectsOf, type Effect } from './effects.js'
import { authorOf, readOps, type Batch, type OpsHost, type PastOp } from './read-ops.js'
import { Trails } from './trails.js'
import { Whereabouts } from './whereabouts.js'

/** A longer pause separates two meetings. */
const MEETING_GAP_MS = 120_000
const LISTED_ITEMS = 20
const REMEMBERED_FILES = 65_536

interface Kind {
  reasons: Reason[]
  /** What follows the number, for one item and for several. */
  title: [string, string]
  why: string
  /** Programs depend on these changes, so they cannot be undone. */
  isNeeded?: true
}

const KINDS: Record<SummaryKind, Kind> = {
  followed: {
    reasons: ['moved-save'],
    title: ['edit followed its file', 'edits followed their files'],
    why: 'One device moved the file while another saved it under its former name.',
  },
  returned: {
    reasons: ['trash-return', 'refill', 'former-name'],
    title: ['item came back', 'items came back'],
    why: 'One device deleted the item while another worked on it, or moved its folder.',
  },
  repositories: {
    reasons: [],
    title: ['repository came back', 'repositories came back'],
    why: 'One device deleted the repository while another worked in it. Delete it again if you do not need it.',
    isNeeded: true,
  },
  copied: {
    reasons: ['former-path'],
    title: ['edit was copied to its former path', 'edits were copied to their former paths'],
    why: 'One device edited the file while another moved it, and put a new file in its place.',
  },
  separated: {
    reasons: ['overwritten'],
    title: ['file was kept apart from another', 'files were kept apart from each other'],
    why: 'One device moved a file while another overwrote it without opening it, so they may be different documents.',
  },
  withdrawn: {
    reasons: ['giving-way'],
    title: ['automatic change was taken back', 'automatic changes were taken back'],
    why: 'You had moved or deleted the item meanwhile on another device.',
  },
  strays: {
    reasons: ['stray-file'],
    title: ['folder stayed deleted', 'folders stayed deleted'],
    why: 'Another device had added only files that programs regenerate.',
  },
  copies: {
    reasons: ['equal-copy', 'superseded-copy', 'minor-copy'],
    title: ['needless conflict copy was removed', 'needless conflict copies were removed'],
    why: 'The other version has the same contents or later ones, or its program regenerates the file.',
  },
  joined: {
    reasons: ['joined-log', 'journal', 'namesake-folder'],
    title: ['item was put in its place', 'items were put in their places'],
    why: 'Two devices had created the same log, database or folder.',
    isNeeded: true,
  },
}

const KIND_OF = new Map(
  Object.entries(KINDS).flatMap(([kind, { reasons }]) => reasons.map((reason) => [reason, kind as SummaryKind])),
)
const REASONS = [...KIND_OF.keys()]

export function isSummarized(reason: Reason | undefined): boolean {
  return reason !== undefined && KIND_OF.has(reason)
}

interface Meeting {
  startMs: number
  endMs: number
  /** Several devices may have made the same change, so one line has the ops of all. */
  lines: Map<SummaryKind, { trails: Trails; ranges: OpRange[] }>
}

/** Newest first. `check` may throw. */
export async function mergeSummaries(host: OpsHost, sinceMs: number, check: () => void): Promise<MergeSummary[]> {
  const summaries: MergeSummary[] = []
  for (const { lines: found, ...times } of await readMeetings(host, sinceMs, check)) {
    const lines: SummaryLine[] = []
    for (const [kind, { trails, ranges }] of found) lines.push(await describe(host, kind, trails, ranges))
    const order = Object.keys(KINDS)
    const shown = lines.filter(({ count }) => count > 0).sort((a, b) => order.indexOf(a.kind) - order.indexOf(b.kind))
    if (shown.length > 0) summaries.push({ ...times, lines: shown })
  }
  return summaries.sort((a, b) => b.endMs - a.endMs)
}

/** The folders in which these changes have moved or removed files. Undefined if there are no such changes. */
async function concernedFolders(host: OpsHost, skips: (batch: Batch) => boolean): Promise<Set<number> | undefined> {
  let folders: Set<number> | undefined
  for await (const { reason, names } of readOps(host, skips)) {
    if (!isSummarized(reason)) continue
    folders ??= new Set()
    for (const { dir } of names) folders.add(dir)
  }
  return folders
}

async function readMeetings(host: OpsHost, sinceMs: number, check: () => void): Promise<Meeting[]> {
  const concerned = await concernedFolders(
    host,
    (batch) => (check(), batch.maxMs < sinceMs || !batch.hasReason(REASONS)),
  )
  if (!concerned) return []
  const meetings: Meeting[] = []
  const [after, folders] = [new Whereabouts(host.tree, REMEMBERED_FILES), new Folders(host.tree, Buffer.from('/'))]
  /** By log, the range that its next older op may extend. */
  const open = new Map<number, { ranges: OpRange[]; range: OpRange }>()
  // Later changes in those folders tell where the files were.
  const skips = (batch: Batch): boolean => {
    check()
    const isSkipped =
      batch.maxMs < sinceMs || !(batch.hasReason(REASONS) || batch.folders().some((dir) => concerned.has(dir)))
    if (isSkipped) open.clear()
    return isSkipped
  }
  const kindOf = ({ reason, tMs, born, written, names }: PastOp): SummaryKind | undefined => {
    if (!reason || tMs < sinceMs) return undefined
    const dir = reason === 'refill' && (names.at(0) ?? after.placeOf([...born, ...written][0]))?.dir
    const folder = dir ? folders.get(dir) : undefined
    return folder && folders.workTreeAround(folder) ? 'repositories' : KIND_OF.get(reason)
  }
  for await (const op of readOps(host, skips)) {
    const [kind, author] = [kindOf(op), authorOf(op.id)]
    if (kind) {
      const { trails, ranges } = meetingOf(meetings, op).lines.getOrInsertComputed(kind, () => ({
        trails: new Trails(),
        ranges: [],
      }))
      if (open.get(author)?.ranges !== ranges) {
        ranges.push({ first: op.id, last: op.id, lastWrite: op.id })
        open.set(author, { ranges, range: ranges.at(-1)! })
      }
      const { range } = open.get(author)!
      Object.assign(range, { first: op.id, lastWrite: Math.max(range.lastWrite, op.lastId) })
      trails.add(op, after)
    } else open.delete(author)
    after.rewind(op)
  }
  return meetings
}

function meetingOf(meetings: Meeting[], { tMs }: PastOp): Meeting {
  const isNear = ({ startMs, endMs }: Meeting): boolean =>
    tMs > startMs - MEETING_GAP_MS && tMs < endMs + MEETING_GAP_MS
  if (!meetings.some(isNear)) meetings.push({ startMs: tMs, endMs: tMs, lines: new Map() })
  const meeting = meetings.findLast(isNear)!
  return Object.assign(meeting, { startMs: Math.min(meeting.startMs, tMs), endMs: Math.max(meeting.endMs, tMs) })
}

async function describe({ tree }: OpsHost, kind: SummaryKind, trails: Trails, ranges: OpRange[]): Promise<SummaryLine> {
  const [folders, pause] = [new Folders(tree, Buffer.from('/')), slicer()]
  const effects = await effectsOf(tree, folders, trails, pause)
  const all = kind === 'repositories' ? workTreesOf(folders, effects) : await itemsOf(tree, folders, effects, pause)
  // A move over a file is also that file's deletion.
  const byPath = Map.groupBy(all, ({ path }) => path.toString('latin1'))
  const items = [...byPath.values()].map((same) => same.find(({ what }) => what !== 'deleted') ?? same[0])
  const { title, why, isNeeded } = KINDS[kind]
  return {
    kind,
    text: `${items.length.toLocaleString('en-US')} ${title[items.length === 1 ? 0 : 1]}`,
    why,
    count: items.length,
    items: items.slice(0, LISTED_ITEMS),
    id: isNeeded || ranges.length > MAX_IDS ? null : ranges.map(changeId).join(),
  }
}

function workTreesOf(folders: Folders, effects: Effect[]): ChangedItem[] {
  return [...new Set(effects.flatMap(({ at }) => folders.workTreeAround(at.folder) ?? []))].map(({ parent, name }) => {
    const path = parent ? folders.pathOf(parent, name) : Buffer.from('/')
    return { what: 'added', path, from: null, isFolder: true, exists: true }
  })
}

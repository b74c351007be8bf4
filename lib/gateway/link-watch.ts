/**
 * Ends links whose file or folder is gone, so that a link never opens something else that later gets the same name.
 *
 * A link is bound to its path, because editors save by replacing the file. It also records the inodes along the path,
 * and the log heads at that time. If the inodes have changed, the ops since then show how long the path was vacant.
 * This also works for changes that were made while the server was off, or that arrive from another device in a batch.
 *
 * A merge can also put an unrelated file at the path, or unite an unrelated folder with the shared one. So the new inode
 * must descend from the shared one, and any union ends the link.
 */
import { systemTimers, toMs } from '../clock.js'
import { Drive } from '../drive.js'
import type { Op } from '../log/ops.js'
import { saveIn } from '../tree/history-facts.js'
import { globalIdOf, INO_HIGH, ROOT_INO, type Inode } from '../tree/inode.js'
import { split } from '../vfs/path-api.js'
import { Alarm } from '../util/alarm.js'
import type { AccessFile } from './access-file.js'
import type { LinkTarget, Share } from './access-records.js'
import { pathFrom } from './answers.js'
import type { Host, OnFault } from './host.js'
import { isWorking } from './shares.js'

/** The longest time that a path may be vacant. An editor needs milliseconds. */
export const MAX_EMPTY_MS = 2000
const CHECK_MS = 1000
const MAX_REPLACED = 32

/** A name was removed or assigned. A rename over a file does both at once. */
interface Event {
  timeMs: number
  isGiven: boolean
  /** The inode that got or lost the name. */
  ino: number
  /** The inode in whose place a device has put `ino`, or 0. */
  over: number
  /** For a name that was removed: its file has been deleted. For one that was assigned: the file is new. */
  isBirthOrDeath: boolean
  /** The op records that the new file is a save of this one. */
  predecessor?: number | undefined
}

export class LinkWatch {
  readonly #host: Host
  readonly #access: AccessFile
  readonly #alarm = new Alarm(systemTimers)
  /** By secret: later log heads than the stored ones, at which the link's target was still the same. */
  readonly #heads = new Map<string, LinkTarget['heads']>()
  /** By secret: when the path was first seen to be vacant. */
  readonly #emptySinceMs = new Map<string, number>()
  /** The state of the drive and the links at the last periodic check. */
  #checked: { state: string; shares: Share[] } | undefined

  constructor(host: Host, access: AccessFile, onFault: OnFault) {
    this.#host = host
    this.#access = access
    let hasFailed = false
    this.#alarm.every(CHECK_MS, () => {
      try {
        if (!host.ready?.()) this.#tick()
        hasFailed = false
      } catch (error) {
        if (!hasFailed) onFault('checking share links', error)
        hasFailed = true
      }
    })
  }

  /** Updates these links in the access file. The default is all working links. */
  check(shares: readonly Share[] = this.#access.read().shares): void {
    const { drive } = this.#host
    if (!(drive instanceof Drive) || drive.isClosing) return
    const heads = headsOf(drive)
    const changes = new Map<string, Pick<Share, 'target' | 'endedMs'>>()
    const log = new OpsByName(drive)
    const unions = drive.tree.rows.aliasCounts()
    for (const share of shares.filter(isWorking)) {
      const change = this.#judge(share, drive, log, heads, unions)
      if (change) changes.set(share.secret, change)
    }
    this.#save(changes)
  }

  /** Stores the log heads, so that the next server need not read further back. May be called twice. */
  close(): void {
    this.#alarm.close()
    const changes = new Map<string, Pick<Share, 'target'>>()
    for (const { secret, target } of this.#heads.size > 0 ? this.#access.read().shares : []) {
      const heads = this.#heads.get(secret)
      if (target && heads) changes.set(secret, { target: { ...target, heads } })
    }
    this.#heads.clear()
    this.#save(changes)
  }

  #tick(): void {
    const { drive } = this.#host
    const { shares } = this.#access.read()
    if (shares.length === 0 || !(drive instanceof Drive)) return
    const state = `${[...drive.log.heads()].join()} ${drive.journal.nextOpCounter}`
    if (this.#checked?.state === state && this.#checked.shares === shares && this.#emptySinceMs.size === 0) return
    const known = new Set(shares.filter(isWorking).map(({ secret }) => secret))
    for (const map of [this.#heads, this.#emptySinceMs])
      for (const secret of map.keys()) if (!known.has(secret)) map.delete(secret)
    this.check(shares)
    this.#checked = { state, shares }
  }

  #judge(
    share: Share,
    drive: Drive,
    log: OpsByName,
    heads: LinkTarget['heads'],
    unions: ReadonlyMap<number, number>,
  ): Pick<Share, 'target' | 'endedMs'> | undefined {
    const { secret, target } = share
    const nowMs = Date.now()
    const names = split(pathFrom({ ...share }, 'path'))
    const inodes = inodesAlong(drive, names)
    const emptySinceMs = this.#emptySinceMs.get(secret) ?? nowMs
    if (!inodes) {
      this.#emptySinceMs.set(secret, emptySinceMs)
      return nowMs - emptySinceMs > MAX_EMPTY_MS ? { endedMs: nowMs } : undefined
    }
    this.#emptySinceMs.delete(secret)
    const ids = inodes.slice(1).map((inode) => drive.tree.globalId(inode).toString('hex'))
    const isDirectory = inodes.at(-1)!.isDir
    const since = this.#heads.get(secret) ?? target?.heads ?? {}
    const changed = target ? ids.findIndex((id, i) => id !== target.inodes[i]) : -1
    const isSameItem = !target || ids.at(-1) === target.inodes.at(-1)
    const united = unions.get(inodes.at(-1)!.ino) ?? 0
    if (united > (isSameItem ? (target?.united ?? united) : 0)) return { endedMs: nowMs }
    if (changed < 0 && target?.united === united) {
      this.#heads.set(secret, heads)
      return undefined
    }
    let replaced = target?.replaced ?? []
    if (target && changed >= 0) {
      const events = names.slice(changed).map((name, i) => log.events(since, inodes[changed + i].ino, name))
      if (isDirectory !== target.isDirectory || !isSave(events)) return { endedMs: nowMs }
      const known = [...replaced, ...target.inodes.slice(changed)]
      const heirs = heirsOf(drive, known, events.flat())
      if (!isSameItem && !ids.some((id, i) => id !== target.inodes[i] && heirs.has(id))) return { endedMs: nowMs }
      replaced = [...heirs].filter((id) => !ids.includes(id)).slice(-MAX_REPLACED)
    }
    this.#heads.delete(secret)
    return { target: { inodes: ids, isDirectory, replaced, united, heads: headsOf(drive) } }
  }

  #save(changes: ReadonlyMap<string, Pick<Share, 'target' | 'endedMs'>>): void {
    if (changes.size === 0) return
    this.#access.update(({ shares }) => {
      for (const share of shares) Object.assign(share, changes.get(share.secret))
    })
  }
}

/**
 * Whether a path was replaced without being vacant for long. The argument has the events of the first name that now
 * leads to another inode, followed by those of the names below it. Returns false if there is no evidence.
 */
function isSave([top, ...below]: Event[][]): boolean {
  let emptiedMs: number | undefined
  let isEmpty = false
  for (const { timeMs, isGiven } of top) {
    if (isEmpty && timeMs - emptiedMs! > MAX_EMPTY_MS) return false
    if (!isEmpty) emptiedMs = timeMs
    isEmpty = !isGiven
  }
  return emptiedMs !== undefined && below.every(([first]) => !first || first.timeMs - emptiedMs <= MAX_EMPTY_MS)
}

/** Returns these ids, and those of the inodes that have replaced them directly or in several steps. */
function heirsOf({ log }: Drive, ids: readonly string[], events: readonly Event[]): Set<string> {
  const idOf = (ino: number): string => globalIdOf(log.incarnationId(Math.floor(ino / INO_HIGH)), ino).toString('hex')
  const successors = new Map<string, string[]>()
  for (const { ino, over } of events.filter((event) => event.over !== 0))
    if (!successors.get(idOf(over))?.push(idOf(ino))) successors.set(idOf(over), [idOf(ino)])
  const heirs = new Set(ids)
  for (const id of heirs) for (const next of successors.get(id) ?? []) heirs.add(next)
  return heirs
}

/** The root and each inode of a path; undefined if there is nothing at its end. */
function inodesAlong({ tree }: Drive, names: readonly Buffer[]): Inode[] | undefined {
  const inodes = [tree.get(ROOT_INO)!]
  for (const name of names) {
    const dir = inodes.at(-1)!
    const inode = dir.isDir ? tree.get(tree.lookup(dir, name)) : undefined
    if (!inode) return undefined
    inodes.push(inode)
  }
  return inodes
}

function headsOf({ log }: Drive): LinkTarget['heads'] {
  return Object.fromEntries([...log.heads()].map(([inc, seq]) => [log.incarnationId(inc).toString('hex'), seq]))
}

/** Reads the log once for all links that were last checked at the same heads. */
class OpsByName {
  readonly #drive: Drive
  readonly #read = new Map<string, Map<string, Event[]>>()

  constructor(drive: Drive) {
    this.#drive = drive
  }

  /** The changes to a name in a directory after these heads, oldest first. */
  events(since: LinkTarget['heads'], dir: number, name: Buffer): Event[] {
    const key = JSON.stringify(since)
    if (!this.#read.has(key)) this.#read.set(key, this.#readSince(since))
    return (this.#read.get(key)!.get(`${dir}/${name.toString('latin1')}`) ?? []).sort((a, b) => a.timeMs - b.timeMs)
  }

  #readSince(since: LinkTarget['heads']): Map<string, Event[]> {
    const { log, journal, tree } = this.#drive
    const events = new Map<string, Event[]>()
    // End the open entry, so that the log has this device's latest ops.
    journal.end()
    for (const [inc, last] of log.heads()) {
      const first = Math.max(log.head(inc).first, (since[log.incarnationId(inc).toString('hex')] ?? 0) + 1)
      const vacatings = new Map<string, Event | undefined>()
      for (let seq = first; seq <= last; seq++) {
        for (const { dir, name, ...event } of log.ops(inc, seq).flatMap(eventsOf)) {
          const key = `${tree.rows.resolve(dir)}/${name.toString('latin1')}`
          const vacating = vacatings.get(key)
          if (event.isGiven && vacating && succeeds(event, vacating)) event.over ||= vacating.ino
          vacatings.set(key, event.isGiven ? undefined : event)
          if (!events.get(key)?.push(event)) events.set(key, [event])
        }
      }
    }
    return events
  }
}

/** A save moves the old file away, and a build deletes its output and creates it again. Anything else is a namesake. */
function succeeds(given: Event, vacating: Event): boolean {
  return given.predecessor === vacating.ino || (given.isBirthOrDeath && vacating.isBirthOrDeath)
}

function eventsOf(op: Op): (Event & { dir: number; name: Buffer })[] {
  if (op.type !== 'create' && op.type !== 'link' && op.type !== 'unlink' && op.type !== 'rename') return []
  const timeMs = toMs(op.time.sec, op.time.nsec)
  const facts = {
    isBirthOrDeath: op.type === 'create' || op.type === 'unlink',
    predecessor: saveIn(op.facts)?.predecessor,
  }
  const own = { dir: op.parent, name: op.name, timeMs, ino: op.ino, over: 0, ...facts }
  if (op.type !== 'rename') return [{ ...own, isGiven: op.type !== 'unlink' }]
  return [
    { ...own, isGiven: op.exchange, ...(op.exchange && { ino: op.over, over: op.ino }) },
    { dir: op.newParent, name: op.newName, timeMs, isGiven: true, ino: op.ino, over: op.over, ...facts },
  ]
}

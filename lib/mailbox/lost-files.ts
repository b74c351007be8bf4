/**
 * `dfs mailbox recover`: copies the files that a restored store has posted and lost (restored.ts) into a new folder, or
 * those of a device that is set aside (late-posts.ts). The entries never enter the log, which may have others in their place.
 */
import type { OnProgress } from '../api.js'
import type { MailboxRecovery } from '../api/mailboxes.js'
import type { Target } from '../backup/target.js'
import { slicer } from '../clock.js'
import { isDfsError } from '../errors.js'
import { LateFiles, type Fork } from '../join/late-files.js'
import { copyLateFiles } from '../join/recover-files.js'
import { entryHash, headerOf, type EntryHeader } from '../log/entry.js'
import { INO_HIGH, type Op } from '../log/ops.js'
import { chunkId } from '../seal/chunk.js'
import { writesFile } from '../swarm/log-sync/late-changes.js'
import { FIRST_UNKNOWN_LOG } from '../swarm/log-sync/late-entries.js'
import { keyOf, type SignedEntry } from '../swarm/messages.js'
import { isSound, Past, takeBack } from '../tree/past.js'
import type { Contents } from './contents.js'
import { readRuns } from './formats.js'
import type { MailboxHost } from './host.js'
import { idOf } from './positions.js'
import { hasEntry } from './restored.js'

/** The signature has not been verified yet. */
type PostedEntry = SignedEntry & { header: EntryHeader; hash: Buffer }

export class LostFiles {
  readonly #host: MailboxHost
  readonly #contents: Contents
  readonly #target: Target
  readonly #device: Buffer
  readonly #unknownLogs = new Map<string, number>()
  /** The numbers of the logs in which an entry is missing before the present one. */
  readonly #gaps = new Set<number>()

  /** `device` has posted the entries. */
  constructor(host: MailboxHost, contents: Contents, target: Target, device: Buffer) {
    this.#host = host
    this.#contents = contents
    this.#target = target
    this.#device = device
  }

  /** The caller makes the folder durable, and collects the chunks. */
  async copy(onProgress?: OnProgress): Promise<Omit<MailboxRecovery, 'isCleared'>> {
    const { replica } = this.#host
    const files = new LateFiles(replica.tree, this.#fork())
    const isWhole = await this.#replay(files)
    const {
      folder,
      files: count,
      incomplete,
    } = await copyLateFiles(this.#host, files, {
      deviceName: replica.members.get(this.#device)?.name ?? replica.deviceName,
      held: (ids) => this.#held(ids),
      skipsMixed: true,
      onProgress: (progress) => {
        this.#target.signal.throwIfAborted()
        onProgress?.(progress)
      },
    })
    return { folder, files: count, incomplete, hasGap: !isWhole }
  }

  async hasFiles(): Promise<boolean> {
    const pause = slicer()
    for (const entry of await this.#lostEntries()) {
      if (this.#open(entry)?.some(writesFile)) return true
      await pause()
    }
    return false
  }

  /** Returns false if entries are missing or invalid. Only the letter shows where they end. */
  async #replay(files: LateFiles): Promise<boolean> {
    const [{ log }, device, pause] = [this.#host, this.#device, slicer()]
    const replayed = new Set<string>()
    for (const { header, hash, ...entry } of await this.#lostEntries()) {
      await pause()
      const ops = this.#open(entry)
      if (!ops) continue
      const { incarnation, seq, previous, firstOp } = header
      const inc = this.#numberOf(incarnation)
      const follows = seq === 1 || replayed.has(keyOf(previous))
      if (!follows && !hasEntry(log, { incarnation, seq: seq - 1, hash: previous })) this.#gaps.add(inc)
      ops.forEach((op, i) => files.apply(op, inc * INO_HIGH + firstOp + i))
      replayed.add(keyOf(hash))
    }
    const heads = this.#contents.letters.get(device.toString('hex'))?.heads.filter((head) => head.device.equals(device))
    const hasEnds = heads?.every((head) => replayed.has(keyOf(head.hash)) || hasEntry(log, head)) ?? false
    // An unreadable object may be newer than the letter that is known.
    const objects = [...this.#contents.of(device, 'letter'), ...this.#contents.of(device, 'entries')]
    return hasEnds && this.#gaps.size === 0 && objects.every(({ name }) => !this.#contents.damaged.has(name))
  }

  /** The device's entries that the store lacks, oldest first. Bundles may overlap. */
  async #lostEntries(): Promise<PostedEntry[]> {
    const [{ log, keys }, device, pause] = [this.#host, this.#device, slicer()]
    const logs = new Map<string, Map<string, PostedEntry>>()
    for (const { name } of this.#contents.of(device, 'entries')) {
      const runs = (await this.#contents.read(this.#target, device, name, readRuns)) ?? []
      // A bundle lists a device's logs in the order in which they began.
      for (const run of runs.filter((one) => one.device.equals(device))) {
        const entries = logs.get(idOf(run)) ?? new Map<string, PostedEntry>()
        logs.set(idOf(run), entries)
        for (const entry of run.entries) {
          await pause()
          const [header, hash] = [headerOf(entry.signed), entryHash(entry.signed)]
          if (!header?.drive.equals(keys.driveId) || !header.incarnation.equals(run.incarnation)) continue
          if (!hasEntry(log, { ...header, hash })) entries.set(keyOf(hash), { ...entry, header, hash })
        }
      }
    }
    return [...logs.values()].flatMap((entries) => [...entries.values()].sort((a, b) => a.header.seq - b.header.seq))
  }

  /** Undefined unless the device has signed the entry, and its ops are intact. */
  #open({ signed, sealed }: SignedEntry): Op[] | undefined {
    try {
      return this.#host.log.open(signed, sealed, this.#device, (id) => this.#numberOf(id)).ops
    } catch (error) {
      if (isDfsError(error)) return undefined
      throw error
    }
  }

  #numberOf(incarnation: Buffer): number {
    const [known, key] = [this.#host.log.find(incarnation), keyOf(incarnation)]
    if (known < 0 && !this.#unknownLogs.has(key)) this.#unknownLogs.set(key, FIRST_UNKNOWN_LOG + this.#unknownLogs.size)
    return this.#unknownLogs.get(key) ?? known
  }

  #fork(): Fork {
    const { replica, clock, journal, chunks } = this.#host
    const { tree, engine, history } = replica
    const past = new Past({ tree, engine, history, nowMs: () => clock.nowMs(), commit: () => journal.commit() })
    const contentAt: Fork['contentAt'] = (inode, wanted) => {
      past.sync()
      const extents = new Map(tree.rows.allExtents(inode.ino).map((extent) => [extent.off, extent]))
      let { version } = inode
      for (const step of past.contentsOf(inode.ino).reverse()) {
        if (step.after !== version) break
        takeBack(extents, step)
        if ((version = step.version) !== wanted) continue
        const content = { size: step.size, extents: [...extents.values()].sort((a, b) => a.off - b.off) }
        return isSound(content) && content.extents.every(({ chunk }) => chunks.identity(chunk)) ? content : undefined
      }
      return undefined
    }
    return { contentAt, isAmbiguous: (id) => this.#gaps.has(Math.floor(id / INO_HIGH)) }
  }

  /** Reads the packs, so that a file with a damaged chunk is reported and not copied. */
  async #held(ids: readonly Buffer[]): Promise<Set<string>> {
    const [target, contents, pause] = [this.#target, this.#contents, slicer()]
    const [wanted, held] = [new Set(ids.map((id) => id.toString('latin1'))), new Set<string>()]
    await contents.indexPacks(target)
    for (const pack of contents.listedPacks) {
      const places = [...(contents.packs.get(pack.name) ?? [])].filter(([id]) => wanted.has(id))
      if (places.length === 0) continue
      const bytes = await target.read(pack)
      target.signal.throwIfAborted()
      for (const [, { offset, length }] of bytes ? places : []) {
        const id = chunkId(bytes!.subarray(offset, offset + length))
        if (wanted.delete(id.toString('latin1'))) held.add(keyOf(id))
        await pause()
      }
      target.release(bytes)
    }
    return held
  }
}

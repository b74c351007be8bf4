/** Takes in the metadata of a drive from whoever gives it: for a device that joins, or that begins again with what the others have. */
import { knob } from '../../knobs.js'
import type { Database } from '../../store/index/database.js'
import type { DriveKeys } from '../../keys/derive.js'
import type { Link } from '../net/link.js'
import type { Message } from '../messages.js'
import type { OnProgress } from '../../api.js'
import { type PieceKind, type SnapshotMeta, SnapshotReader, readMeta } from '../../replica/snapshot/snapshot.js'
import { type SnapshotFailure, SnapshotTaker, type TakeEffect } from './transfer.js'
import { SnapshotSealer } from '../../seal/snapshot.js'
import { SnapshotSink } from '../../replica/snapshot/tables.js'
import type { Timers } from '../../clock.js'
import { decode, encode } from '../wire.js'
import { fail, isDfsError } from '../../errors.js'
import { readCertificate } from '../../keys/certificate.js'
import { readHead } from '../../replica/snapshot/manifest.js'
import { readHello } from '../hello.js'
import type { Membership } from '../../membership/membership.js'

/** Committed in between, so that the write-ahead log stays small. */
const COMMIT_BYTES = knob('download.COMMIT_BYTES', 64 << 20, 256)
/** With a device that keeps snapshots within reach, so long is waited for one that writes: its own is newer. */
const KEEPERS_AFTER_MS = 2000

/** What an intake sees of the network: a Net, or a simulator's. */
export interface Linked { set onLink(onLink: (link: Link) => void); readonly links: readonly Link[] }

export interface DownloadOptions {
  /** Whose snapshot may be taken. */
  membership: Pick<Membership, 'standing'>
  onProgress?: OnProgress | undefined
  /** As WantSnapshot.keepsLogs. */
  keepsLogs?: boolean
  /** Ends the attempt: rejects with EINTR. */
  signal?: AbortSignal
  /** What a person who waits should know. */
  onNotice?: (text: string) => void
}

/** Who may give: a device that writes, whom the link vouches for; or one that keeps, whom nobody need believe. */
type Giver = 'full' | 'storage'

/** One snapshot, from whoever gives it. */
export class SnapshotIntake {
  readonly #db: Database
  readonly #net: Linked
  readonly #keys: DriveKeys
  readonly #timers: Timers
  readonly #options: DownloadOptions
  readonly #links = new Map<Link, Giver>()
  readonly #taker = new SnapshotTaker()
  /** Who was asked, and has not failed. */
  #from: Link | null = null
  #meta: SnapshotMeta | null = null
  #reader: SnapshotReader | null = null
  #bytes = 0
  #uncommitted = 0
  #total = 0
  /** Why the last attempt failed. */
  #failure = ''
  /** Devices that keep are not asked before: one that writes may yet come. */
  #keepersFromMs = Infinity
  #settle!: { resolve: () => void; reject: (e: Error) => void }

  constructor(db: Database, net: Linked, keys: DriveKeys, timers: Timers, options: DownloadOptions) {
    this.#db = db
    this.#net = net
    this.#keys = keys
    this.#timers = timers
    this.#options = options
  }

  /** A device is sending the metadata, has been asked for it, or is about to be asked. */
  get isTaking(): boolean { return this.#from !== null || Math.abs(this.#timers.nowMs() - this.#keepersFromMs) <= KEEPERS_AFTER_MS }

  async run(): Promise<void> {
    const { signal } = this.#options
    const done = new Promise<void>((resolve, reject) => { this.#settle = { resolve, reject } })
    const onAbort = () => this.#settle.reject(fail('EINTR', 'interrupted before another device of the drive was found'))
    signal?.addEventListener('abort', onAbort, { once: true })
    if (signal?.aborted) onAbort()
    let stopTimer = () => {}
    const watch = () => {
      stopTimer = this.#timers.after(1000, watch)
      this.#do(this.#taker.tick(this.#timers.nowMs()))
      this.#next()
    }
    watch()
    this.#net.onLink = (link) => this.#up(link)
    try {
      await done
    } finally {
      stopTimer()
      signal?.removeEventListener('abort', onAbort)
      this.#net.onLink = () => {}
      for (const link of this.#links.keys()) {
        link.onMessage = () => {}
        link.onClose = () => {}
      }
      if (this.#db.sql.inTransaction) this.#db.sql.exec('ROLLBACK')
    }
  }

  #up(link: Link): void {
    const giver = this.#giverOf(link)
    if (!giver) return
    this.#links.set(link, giver)
    if (giver === 'storage') this.#keepersFromMs = Math.min(this.#keepersFromMs, this.#timers.nowMs() + KEEPERS_AFTER_MS)
    link.onClose = (reason) => {
      this.#links.delete(link)
      if (this.#from !== link) return
      // A better link to the same device takes its place.
      if (reason === 'replaced') {
        this.#from = null
        this.#taker.cancel()
        this.#next()
      } else this.#failed(`the connection ended: ${reason}`)
    }
    link.onMessage = (bytes) => this.#onMessage(link, bytes)
    this.#next()
  }

  /** What is made while it is given is signed at its end: who has shown that he may write is believed until then. */
  #giverOf(link: Link): Giver | undefined {
    const hello = readHello(link.hello)
    const certificate = hello?.certificate && readCertificate(hello.certificate, this.#keys.driveId)
    if (certificate?.role === 'full' && certificate.device.equals(link.peer) && this.#options.membership.standing.mayAuthor(link.peer)) return 'full'
    return hello?.kind === 'storage' ? 'storage' : undefined
  }

  #next(): void {
    if (this.#from) return
    const isNow = this.#timers.nowMs() >= this.#keepersFromMs
    const [link] = [...this.#links.keys()].sort((a, b) => rank(this.#links.get(a)!) - rank(this.#links.get(b)!))
    if (!link || (this.#links.get(link) === 'storage' && !isNow)) return
    this.#from = link
    this.#meta = this.#reader = null
    this.#do(this.#taker.take(this.#timers.nowMs(), peerOf(link), this.#options.keepsLogs))
  }

  #failed(why: string): void {
    const link = this.#from
    for (const e of this.#taker.cancel()) if (e.type === 'send') link?.send(encode(e.message), e.priority)
    this.#from = null
    // Once, for one that is asked again and again.
    if (why !== this.#failure) this.#options.onNotice?.(`cannot get the drive metadata from a device (${why}); retrying`)
    this.#failure = why
    const giver = link && this.#links.get(link)
    if (link && giver) {
      // To the end of the line.
      this.#links.delete(link)
      this.#timers.after(1000, () => {
        if (this.#net.links.includes(link)) this.#links.set(link, giver)
        this.#next()
      })
    }
    this.#next()
  }

  #onMessage(link: Link, bytes: Buffer): void {
    if (link !== this.#from) return
    let m: Message
    try { m = decode(bytes) } catch { return this.#failed('it sent an invalid message') }
    if (m.type === 'snapshotBegin' || m.type === 'snapshotPiece' || m.type === 'snapshotEnd' || m.type === 'snapshotRefused') {
      this.#do(this.#taker.message(this.#timers.nowMs(), peerOf(link), m))
    }
  }

  #do(effects: TakeEffect[]): void {
    for (const e of effects) {
      // What was asked before is of no interest any more.
      if (!this.#from) return
      try {
        switch (e.type) {
          case 'send': this.#from.send(encode(e.message), e.priority); break
          case 'begin': this.#begin(readMeta(e.meta, this.#keys.driveId), e.totalBytes); break
          case 'piece': this.#piece(e.kind, e.bytes); break
          case 'complete': this.#complete(e.hash, e.head); break
          case 'failed': this.#failed(WHY[e.why]); break
        }
      } catch (error) {
        if (isDfsError(error)) this.#failed(error.message)
        // What the tables do not take.
        else if (/^SQLITE_(CONSTRAINT|MISMATCH|TOOBIG)/.test(String((error as { code?: unknown }).code))) this.#failed('invalid snapshot: it contains inconsistent data')
        else this.#settle.reject(error as Error)
      }
    }
  }

  #begin(meta: SnapshotMeta, totalBytes: number): void {
    if (!meta.head && this.#links.get(this.#from!) !== 'full') throw fail('EIO', 'invalid snapshot: it is not signed by a device of this drive')
    if (meta.head) this.#checkSigner(meta.head.by.device)
    if (this.#db.sql.inTransaction) this.#db.sql.exec('ROLLBACK')
    this.#db.sql.exec('BEGIN')
    SnapshotSink.clear(this.#db)
    this.#meta = meta
    this.#reader = new SnapshotReader(new SnapshotSealer(this.#keys), new SnapshotSink(this.#db), meta.id)
    this.#bytes = this.#uncommitted = 0
    this.#total = meta.head?.totalBytes ?? totalBytes
  }

  #piece(kind: PieceKind, bytes: Buffer): void {
    this.#bytes += bytes.length
    if (this.#meta?.head && this.#bytes > this.#meta.head.totalBytes) throw fail('EIO', 'invalid snapshot: it is larger than its declared size')
    if (kind === 'rows') {
      this.#reader!.take(bytes)
      this.#uncommitted += bytes.length
    }
    if (this.#uncommitted > COMMIT_BYTES.value) {
      this.#db.sql.exec('COMMIT')
      this.#db.sql.pragma('wal_checkpoint(PASSIVE)')
      this.#db.sql.exec('BEGIN')
      this.#uncommitted = 0
    }
    this.#options.onProgress?.({ phase: 'metadata', done: this.#bytes, total: Math.max(this.#total, this.#bytes), unit: 'bytes' })
    this.#do(this.#taker.worked(this.#timers.nowMs(), bytes.length))
  }

  #checkSigner(device: Buffer): void {
    if (this.#db.getMeta('trusts_removed') === 1) return
    if (!this.#options.membership.standing.mayAuthor(device)) throw fail('EIO', 'its snapshot was made by a device that has been removed; start a device with the full key, or if none is left, join with a new store and --trust-removed')
  }

  #complete(hash: Buffer, signed: Buffer): void {
    this.#reader!.end()
    const head = this.#meta!.head ?? readHead(signed, this.#keys.driveId)
    if (!head?.id.equals(this.#meta!.id) || !head.hash.equals(hash)) throw fail('EIO', 'invalid snapshot: it is not signed by a device of this drive')
    this.#checkSigner(head.by.device)
    SnapshotSink.check(this.#db)
    this.#db.setMeta('from_keeper', this.#meta!.head ? 1 : 0)
    this.#db.sql.exec('COMMIT')
    this.#settle.resolve()
  }
}

const WHY: Record<SnapshotFailure, string> = {
  busy: 'it is busy sending to other devices', none: 'it has no snapshot to send', failed: 'it cannot read its snapshot', stalled: 'it stopped responding', disconnected: 'the connection ended', lying: 'it sent invalid data',
}

function rank(giver: Giver): number { return giver === 'full' ? 0 : 1 }

function peerOf(link: Link): string { return link.peer.toString('hex') }

/** What this device knows of the objects in a mailbox. Objects never change, so each is read once, and an idle round only lists. */
import { readList, type PackEntry } from '../backup/pack.js'
import { prefetch } from '../backup/prefetch.js'
import type { Target } from '../backup/target.js'
import { isDfsError } from '../errors.js'
import type { Certificate } from '../keys/certificate.js'
import type { StoredObject } from '../store/backends/backend.js'
import type { Reader } from '../util/codec.js'
import {
  folderOf,
  MAX_OBJECT_BYTES,
  newName,
  OBJECT_NAME,
  putSigned,
  readLetter,
  readRecords,
  readSigned,
  type Kind,
  type Letter,
} from './formats.js'
import type { MailboxHost } from './host.js'

/** A device has one letter and one list of members, or a few after a crash. Further ones wait for the next round. */
const MAX_READS = 8
const REQUESTS_AT_ONCE = 8

/** The chunks of a pack, by id in Latin-1. */
export type PackIndex = Map<string, Omit<PackEntry, 'id'>>

export class Contents {
  readonly objects = new Map<string, StoredObject>()
  /** The newest letter of each device, by its key in hex. It is remembered even if a listing misses it. */
  readonly letters = new Map<string, Letter & { name: string }>()
  readonly packs = new Map<string, PackIndex>()
  /** The objects that this device could not read. */
  readonly damaged = new Set<string>()
  readonly #host: MailboxHost
  readonly #read = new Set<string>()
  #digest: string | undefined

  constructor(host: MailboxHost) {
    this.#host = host
  }

  /** Lists the mailbox, merges the membership records in it, and reads the new letters of members. */
  async survey(target: Target): Promise<void> {
    const { replica, membership, journal } = this.#host
    const listed = await target.listObjects()
    this.objects.clear()
    for (const object of listed) if (OBJECT_NAME.test(object.name)) this.objects.set(object.name, object)
    for (const known of [this.packs, this.damaged, this.#read])
      for (const name of known.keys()) if (!this.objects.has(name)) known.delete(name)
    // A letter can introduce further members.
    for (let known = -1; known !== replica.members.certificates().length;) {
      known = replica.members.certificates().length
      // A device that counts as removed here may be the owner's, and its records those that the user has to follow.
      for (const sender of [...replica.members.writers(), ...replica.members.removedWriters()])
        for await (const [, records] of this.#unread(target, sender, 'members', readRecords))
          membership.merge(records, { device: sender.device })
      // New records bring new keys.
      if (this.#digest !== (this.#digest = membership.digest?.toString('hex'))) this.damaged.clear()
      for (const sender of replica.members.writers())
        for await (const [name, letter] of this.#unread(target, sender, 'letter', readLetter))
          this.#take(sender, { ...letter, name })
    }
    journal.check()
  }

  /** The newest list of members comes last, because it decides whether its sender is a rival. */
  async *#unread<T>(
    target: Target,
    { device }: Certificate,
    kind: Kind,
    parse: (r: Reader) => T,
  ): AsyncGenerator<[string, T]> {
    const unread = this.of(device, kind).filter(({ name }) => !this.#read.has(name) && !this.damaged.has(name))
    const latest = unread.slice(-MAX_READS)
    for (const { name } of kind === 'members' ? latest : latest.reverse()) {
      const value = await this.read(target, device, name, parse)
      if (value === undefined || (kind !== 'members' && !this.#host.replica.members.get(device))) continue
      yield [name, value]
      this.#read.add(name)
    }
  }

  #take({ device }: Certificate, letter: Letter & { name: string }): void {
    const { replica, reports, connection } = this.#host
    const key = device.toString('hex')
    if (letter.clockMs < (this.letters.get(key)?.clockMs ?? 0)) return
    this.letters.set(key, letter)
    // Connected devices must get a certificate before the entries of its device.
    for (const certificate of letter.certificates) {
      if (connection.network) connection.network.announce(certificate)
      else replica.members.add(certificate)
    }
    for (const report of letter.departures) reports.take(report, key)
    const earlier = reports.of(key)
    if (letter.report.length > 0) reports.take(letter.report, key)
    // Reports are stored, so a replayed letter is no sign of life.
    if (reports.of(key) === earlier) return
    replica.heard(device)
    reports.flush()
  }

  /** The objects of a device, oldest first. */
  of(device: Buffer, kind: Kind | '' = ''): StoredObject[] {
    const prefix = folderOf(device) + kind
    return [...this.objects.values()]
      .filter(({ name }) => name.startsWith(prefix))
      .sort((a, b) => (a.name < b.name ? -1 : 1))
  }

  get ownLetter(): (Letter & { name: string }) | undefined {
    return this.letters.get(this.#host.device.publicKey.toString('hex'))
  }

  /** The packs of present and former members. */
  get listedPacks(): StoredObject[] {
    return [
      ...this.#host.replica.members.writers().flatMap(({ device }) => this.of(device, 'pack')),
      ...this.orphanedPacks,
    ]
  }

  /** The packs of removed devices. They may have the only copy of a file from before the removal. */
  get orphanedPacks(): StoredObject[] {
    return this.#host.replica.members.removedWriters().flatMap(({ device }) => this.of(device, 'pack'))
  }

  get unindexedPacks(): StoredObject[] {
    return this.listedPacks.filter(({ name }) => !this.packs.has(name) && !this.damaged.has(name))
  }

  isIntact(name: string): boolean {
    return this.objects.has(name) && !this.unusable.has(name)
  }

  /** The objects that any member has failed to read. */
  get unusable(): Set<string> {
    const others = this.#host.replica.members
      .writers()
      .filter(({ device }) => !device.equals(this.#host.device.publicKey))
    const letters = others.map(({ device }) => this.letters.get(device.toString('hex')))
    return new Set([...this.damaged, ...letters.flatMap((letter) => letter?.damaged ?? [])])
  }

  /** Undefined if the object is missing or damaged. */
  async read<T>(target: Target, sender: Buffer, name: string, parse: (r: Reader) => T): Promise<T | undefined> {
    const object = this.objects.get(name)
    if (!object || this.damaged.has(name)) return undefined
    const value = object.bytes > MAX_OBJECT_BYTES ? undefined : await readSigned(target, sender, object, parse)
    target.signal.throwIfAborted()
    if (value === undefined) this.damaged.add(name)
    return value
  }

  /** Finds out which chunks the packs have. */
  async indexPacks(target: Target): Promise<void> {
    const load = (pack: StoredObject): Promise<PackEntry[] | undefined> =>
      readList(target, pack).catch((error: unknown) => {
        if (!isDfsError(error, 'EOPNOTSUPP')) throw error
        return undefined
      })
    for await (const [{ name, bytes }, list] of prefetch(this.unindexedPacks, REQUESTS_AT_ONCE, load)) {
      if (!list || bytes > MAX_OBJECT_BYTES) this.damaged.add(name)
      else
        this.packs.set(name, new Map(list.map(({ id, offset, length }) => [id.toString('latin1'), { offset, length }])))
    }
  }

  /** Signs and stores an object of this device, and returns its name. */
  async put(target: Target, kind: Kind, body: Buffer): Promise<string> {
    const { device, clock } = this.#host
    const object = await putSigned(target, device, newName(device.publicKey, kind, clock.nowMs()), body)
    this.objects.set(object.name, object)
    this.#read.add(object.name)
    return object.name
  }

  /** Ask pack-guard.ts before you remove a pack. */
  async remove(target: Target, objects: readonly StoredObject[]): Promise<void> {
    for (const { name } of objects) this.packs.delete(name)
    for await (const [{ name }] of prefetch(objects, REQUESTS_AT_ONCE, (one) => target.remove(one.name))) {
      this.objects.delete(name)
      this.damaged.delete(name)
    }
  }
}

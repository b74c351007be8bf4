/**
 * Keeps a repository readable if another device has repacked it and goes away before the new pack has arrived
 * (docs/internals/units.md, "Git"). The removed objects come back, and git passes over the pack because it cannot open it.
 */
import type { PeerStatus } from '../api.js'
import { slicer, type Timers } from '../clock.js'
import { isDfsError } from '../errors.js'
import type { Tasks } from '../faults/tasks.js'
import { encodeZ32 } from '../keys/zbase32.js'
import { tidyingOf, type MergeFollower, type TidyingHost } from '../replica/after-merge.js'
import type { Replica } from '../replica/replica.js'
import type { ChangeSet } from '../tree/changes.js'
import { authorOf, type Inode } from '../tree/inode.js'
import { entriesOf } from '../tree/walk.js'
import { Alarm } from '../util/alarm.js'
import { GitFolders, inodeBelow } from './directories.js'
import { GitFiles, type GitFilesHost } from './git-files.js'
import { formerPlace, isObject } from './pruned-objects.js'
import { delay } from '../util/wait.js'

/** A transfer has stalled if no chunk has arrived for one interval, and the pack's author cannot send any. */
const LOOK_MS = 1000
const POLL_MS = 100
const PACK_FOLDERS = ['objects/pack', 'objects/info', 'objects/info/commit-graphs']

export interface ArrivingPacksHost extends GitFilesHost, TidyingHost {
  readonly replica: Replica
  readonly tasks: Tasks
  readonly timers: Timers
  readonly cache: { readonly keepsEverything: boolean; readonly pins: { of(inode: Inode): string } }
  readonly trafficRules: { readonly isPaused: boolean }
  readonly connection: { readonly network: { peers(): PeerStatus[] } | null }
}

export class ArrivingPacks implements MergeFollower {
  readonly #host: ArrivingPacksHost
  /** For each git directory with an incomplete pack, the removed objects that have not been brought back. */
  readonly #removed: Map<number, number[]>
  /** The incomplete files of the stalled transfers. */
  #stalled = new Set<number>()
  readonly #alarm: Alarm
  #lackedChunks = 0
  #running: Promise<void> | undefined
  #isClosed = false

  constructor(host: ArrivingPacksHost) {
    this.#host = host
    this.#alarm = new Alarm(host.timers)
    this.#removed = new Map(JSON.parse(host.replica.db.getMeta('git_packs') ?? '[]') as [number, number[]][])
  }

  start(): void {
    if (this.#removed.size === 0) return
    this.#lackedChunks = this.#host.tree.rows.chunks.lackedCount
    this.#alarm.soon(() => this.#run())
  }

  received(changes: ChangeSet): void {
    if (this.#isOn) this.#host.tasks.run('git', () => this.#notice(changes))
  }

  /** Finality would free the removed objects. A full disk may need just that to receive the pack. */
  mayBeFinal(): boolean {
    return (
      !this.#isOn ||
      this.#host.replica.journal.isShortOfRoom ||
      [...this.#removed.values()].every(({ length }) => length === 0)
    )
  }

  /** Whether opening a file should fail at once. Git maps packs into memory, where a failed read would kill it. */
  isStalled(file: Inode): boolean {
    return this.#stalled.has(file.ino) && !this.#isHere(file) && !this.#canSend(file)
  }

  /** If a pack's author has just gone, resolves once it is known whether the transfer has stalled. */
  decided(file: Inode): Promise<void> | undefined {
    if (this.#removed.size === 0) return undefined
    const place = new GitFolders(this.#host.tree).of(file.parent)
    if (!place?.path.startsWith('objects/') || !this.#removed.has(place.gitDir.ino)) return undefined
    const isOpen = (): boolean =>
      this.#mayWork && !this.#stalled.has(file.ino) && !this.#isHere(file) && !this.#canSend(file)
    const wait = async (): Promise<void> => {
      for (let ms = 0; ms < 3 * LOOK_MS && isOpen(); ms += POLL_MS) await delay(this.#host.timers, POLL_MS)
    }
    return isOpen() ? wait() : undefined
  }

  async close(): Promise<void> {
    this.#isClosed = true
    this.#alarm.close()
    await this.#running
  }

  get #isOn(): boolean {
    const { keys, replica, tasks } = this.#host
    return keys.canWrite && replica.engine.rules.mergesContent && replica.settings.knowsGit && !tasks.isSuspended('git')
  }

  get #mayWork(): boolean {
    return !this.#isClosed && this.#isOn && tidyingOf(this.#host) === 'now'
  }

  #notice({ inodes }: ChangeSet): void {
    const { tree } = this.#host
    const folders = new GitFolders(tree)
    const lost = new Map<number, number[]>()
    for (const [ino, was] of inodes) {
      const file = tree.get(ino)
      if (!file?.isFile) continue
      const place = file.nlink > 0 ? folders.of(file.parent) : was?.nlink && formerPlace(tree, folders, ino)
      if (!place || !(file.nlink > 0 ? place.path === 'objects/pack/' : isObject(place.path))) continue
      if (!lost.has(place.gitDir.ino)) lost.set(place.gitDir.ino, [])
      if (file.nlink === 0) lost.get(place.gitDir.ino)!.push(ino)
    }
    const waiting = [...lost].filter(([gitDir]) => this.#incompleteIn(gitDir).length > 0)
    if (waiting.length === 0) return
    for (const [gitDir, objects] of waiting) this.#removed.set(gitDir, objects.concat(this.#removed.get(gitDir) ?? []))
    this.#save()
    this.#later()
  }

  /** Nothing if this device fetches the repository only on demand. */
  #incompleteIn(ino: number): Inode[] {
    const { tree, cache } = this.#host
    const gitDir = tree.get(ino)
    if (!gitDir || (!cache.keepsEverything && cache.pins.of(gitDir) === 'no')) return []
    return PACK_FOLDERS.flatMap((path) => [...entriesOf(tree, inodeBelow(tree, gitDir, path)?.ino ?? 0)])
      .flatMap((entry) => tree.get(entry.ino) ?? [])
      .filter((file) => file.isFile && !this.#isHere(file))
  }

  #isHere({ ino, size }: Inode): boolean {
    return this.#host.tree.rows.firstMissing(ino, 0, size) === undefined
  }

  #canSend(file: Inode): boolean {
    const { replica, connection } = this.#host
    const author = encodeZ32(replica.log.deviceOf(authorOf(file)))
    return connection.network?.peers().some(({ device, isPaused }) => device === author && !isPaused) ?? false
  }

  #later(): void {
    if (this.#removed.size > 0 && !this.#alarm.isSet && !this.#running) this.#alarm.after(LOOK_MS, () => this.#run())
  }

  #run(): void {
    const ended = (): void => {
      this.#running = undefined
      this.#later()
    }
    this.#running = this.#host.tasks.track('git', () => this.#look()).then(ended, ended)
  }

  async #look(): Promise<void> {
    if (!this.#mayWork) return
    const { tree, trafficRules } = this.#host
    const { lackedCount } = tree.rows.chunks
    const isArriving = lackedCount < this.#lackedChunks
    this.#lackedChunks = lackedCount
    const stalled = new Set<number>()
    for (const gitDir of [...this.#removed.keys()]) {
      const files = this.#incompleteIn(gitDir)
      const isStuck = (file: Inode): boolean =>
        this.#stalled.has(file.ino) || trafficRules.isPaused || (!isArriving && !this.#canSend(file))
      if (files.length === 0) this.#removed.delete(gitDir)
      if (!files.some(isStuck)) continue
      await this.#bringBack(gitDir)
      if (!this.#mayWork) return
      for (const { ino } of files) stalled.add(ino)
    }
    this.#stalled = stalled
    this.#save()
  }

  async #bringBack(gitDir: number): Promise<void> {
    const { tree } = this.#host
    const pause = slicer()
    for (let ino; this.#mayWork && (ino = this.#removed.get(gitDir)!.pop()); await pause()) {
      const file = tree.get(ino)
      const place = file && this.#isHere(file) && formerPlace(tree, new GitFolders(tree), ino)
      try {
        if (place) await new GitFiles(this.#host, place.gitDir).bringBack(file, place.path)
      } catch (error) {
        if (!isDfsError(error)) throw error
      }
    }
  }

  #save(): void {
    const { db, journal } = this.#host.replica
    const text = JSON.stringify([...this.#removed])
    if (text === db.getMeta('git_packs')) return
    db.setMeta('git_packs', text)
    journal.touched('derived')
  }
}

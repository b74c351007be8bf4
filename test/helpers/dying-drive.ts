/** A drive in this process that can die as a killed daemon does, or lose its power. */
import type { Assert } from 'brittle'
import { closeSync, existsSync, fstatSync, openSync, readFileSync, readSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Drive } from '../../lib/drive.js'
import { countFrames, FRAME_BYTES } from '../../lib/store/index/connect.js'
import { scratchDir } from './scratch.js'

const INDEX_FILES = ['index.db', 'index.db-wal']
const PAGE_BYTES = 4096

export class DyingDrive {
  readonly store: string
  drive!: Drive
  /** The files of the index at its last sync. */
  #synced: Buffer[] = []
  /** What the file `intents` has held at some moments. */
  #rings: Buffer[] = []

  static async create(t: Assert, { isShared = false } = {}): Promise<DyingDrive> {
    const dying = new DyingDrive(join(scratchDir(t), 'store'))
    dying.drive = await Drive.create(dying.store)
    t.teardown(() => dying.drive.close(), { order: 1, force: true })
    if (isShared) dying.drive.share()
    return dying
  }

  private constructor(store: string) {
    this.store = store
  }

  /** Nothing more reaches the index, and the page cache keeps what it has. */
  async kill(): Promise<void> {
    const killed = new Error('killed')
    for (const one of [this.drive, this.drive.local.opened?.local]) one?.journal.stop(killed)
    await this.drive.close().catch((error: unknown) => {
      if (error !== killed) throw error
    })
  }

  async open(): Promise<Drive> {
    return (this.drive = await Drive.open(this.store))
  }

  async restart(): Promise<Drive> {
    await this.kill()
    return this.open()
  }

  read(name: string): Buffer {
    return existsSync(join(this.store, name)) ? readFileSync(join(this.store, name)) : Buffer.alloc(0)
  }

  /** Syncs the drive, and keeps the index of this and each later sync for `cut`. */
  async watchSyncs(): Promise<void> {
    const keep = (): void => void (this.#synced = [this.read('index.db'), this.#usedWal()])
    await this.drive.journal.settle()
    keep()
    this.drive.journal.synced.on(keep)
  }

  #usedWal(): Buffer {
    const fd = openSync(join(this.store, 'index.db-wal'), 'r')
    const wal = Buffer.allocUnsafe((countFrames(fd, fstatSync(fd).size) + 1) * FRAME_BYTES)
    const length = readSync(fd, wal, 0, wal.length, 0)
    closeSync(fd)
    return wal.subarray(0, length)
  }

  /** The kernel writes the ring's pages to the disk. */
  writeBack(): void {
    this.#rings = [...this.#rings.slice(-2), this.read('intents')]
  }

  /** The index loses what was not synced. Each page of the ring is as new as `random` says, up to that of `writeBack`. */
  async cut(random: () => number): Promise<void> {
    const pick = <T>(list: T[]): T => list[Math.floor(random() * list.length)]
    const rings = [...this.#rings, this.read('intents')]
    const ring = Buffer.from(pick(rings))
    const tornShare = pick([0, 0, 0.05, 0.5])
    for (let at = 0; at < ring.length; at += PAGE_BYTES) {
      const other = pick(rings)
      if (random() < tornShare && at < other.length) other.copy(ring, at, at, at + PAGE_BYTES)
    }
    await this.kill()
    // The files are overwritten in place, so that the store does not look like a copy.
    INDEX_FILES.forEach((name, i) => writeFileSync(join(this.store, name), this.#synced[i]))
    rmSync(join(this.store, 'index.db-shm'), { force: true })
    writeFileSync(join(this.store, 'intents'), ring)
  }
}

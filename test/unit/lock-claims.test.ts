/** A device that vanishes keeps its locks for the time that a restart may take. */
import test from 'brittle'
import { systemTimers, type Timers } from '../../lib/clock.js'
import type { Claim } from '../../lib/vfs/locks/claims.js'
import { Delegations, type LockMessage } from '../../lib/vfs/locks/delegations.js'
import { isSame, type FileKey } from '../../lib/vfs/locks/file-key.js'
import type { LockMode } from '../../lib/vfs/locks/mount-locks.js'
import { until } from '../helpers/until.js'

const [FILE, OTHER] = ['file', 'other'].map((name): FileKey => ({ name, inode: name.padEnd(24) }))

/** The holder and its rival. The clock moves only when a test sets it, and timers run ten times as fast. */
class Pair {
  nowMs = 0
  isHolderMute = false
  held: Claim[] = []
  readonly sent: LockMessage[] = []
  readonly #timers: Timers = {
    ...systemTimers,
    nowMs: () => this.nowMs,
    after: (ms, run) => systemTimers.after(ms / 10, run),
  }
  readonly holder = this.#device('holder', () => this.held)
  readonly rival = this.#device('rival', () => [])

  link(): this {
    this.rival.up('holder', (m) => queueMicrotask(() => this.holder.message('rival', m)))
    this.holder.up('rival', (m) => {
      this.sent.push(m)
      if (!this.isHolderMute) this.rival.message('holder', m)
    })
    return this
  }

  unlink(): void {
    this.rival.down('holder')
    this.holder.down('rival')
  }

  lock(mode: LockMode): void {
    this.holder.claims.add(FILE, mode)
    this.held = [{ file: FILE, mode }]
  }

  async isFree(file: FileKey, mode: LockMode = 'write'): Promise<boolean> {
    while (!this.rival.isAlone && !this.rival.has(file, mode))
      if ((await this.rival.acquire(file, mode, false)) !== '') return false
    return true
  }

  #device(device: string, lasting: () => Claim[]): Delegations {
    return new Delegations({
      timers: this.#timers,
      device,
      lasting,
      use: (file) => lasting().find((claim) => isSame(claim.file, file))?.mode,
      handOver: () => Promise.resolve([]),
      hasApplied: () => true,
    })
  }
}

const VANISHINGS: Record<string, (pair: Pair) => void> = {
  'whose link ends': (pair) => pair.unlink(),
  'that falls silent': (pair) => void (pair.isHolderMute = true),
}
for (const [how, vanish] of Object.entries(VANISHINGS)) {
  test(`a device ${how} keeps its locks for a minute, and no others`, async (t) => {
    const pair = new Pair().link()
    pair.lock('read')
    vanish(pair)
    t.absent(await pair.isFree(FILE))
    t.absent(await pair.isFree({ ...FILE, inode: OTHER.inode }), 'nor another file with its name')
    t.ok(await pair.isFree(FILE, 'read'))
    t.ok(await pair.isFree(OTHER))
    pair.nowMs = 59_000
    pair.unlink()
    t.absent(await pair.isFree(FILE))
    pair.nowMs = 60_000
    t.ok(await pair.isFree(FILE))
  })
}

test('a lock from before the link is claimed, and a device that is back is asked again', async (t) => {
  const pair = new Pair()
  pair.held = [{ file: FILE, mode: 'write' }]
  pair.link().unlink()
  t.absent(await pair.isFree(FILE, 'read'))
  pair.held = []
  t.ok(await pair.link().isFree(FILE))
})

test('repeated locks are claimed once, and the claim is withdrawn after the last', async (t) => {
  const pair = new Pair().link()
  for (let i = 0; i < 3; i++) pair.lock('write')
  t.is(pair.sent.length, 1)
  pair.held = []
  await until('the claim is withdrawn', () => pair.sent.length === 2)
  pair.unlink()
  t.ok(await pair.isFree(FILE))
})

test('a device that says goodbye keeps only the locks that outlive it', async (t) => {
  for (const outlives of [false, true]) {
    const pair = new Pair().link()
    pair.lock('write')
    if (!outlives) pair.held = []
    pair.holder.claims.settle()
    pair.unlink()
    t.is(await pair.isFree(FILE), !outlives)
  }
})

test('a device that only waits for a lock does not take it from its holder by vanishing', async (t) => {
  const pair = new Pair().link()
  t.ok(await pair.isFree(FILE))
  pair.holder.claims.add(FILE, 'write')
  pair.unlink()
  t.ok(await pair.isFree(FILE))
})

test('a device that dies again before it has repeated its claims keeps them, unless it has had time to', async (t) => {
  for (const linkedMs of [100, 10_000]) {
    const pair = new Pair().link()
    pair.lock('write')
    pair.unlink()
    pair.isHolderMute = true
    pair.link()
    pair.nowMs = linkedMs
    pair.unlink()
    t.is(await pair.isFree(FILE), linkedMs > 100)
  }
})

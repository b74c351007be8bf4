/**
 * Loaded into a daemon with --import (see faulty.ts). While the folder $TEST_FAULTS has a file with the name of a place,
 * the code there fails in the way that the file says. SIGUSR2 is the place 'signal'.
 */
import { spawn, spawnSync } from 'node:child_process'
import fs from 'node:fs'
import { syncBuiltinESMExports } from 'node:module'
import { join } from 'node:path'
import { isMainThread } from 'node:worker_threads'
import { systemTimers } from '../../lib/clock.js'
import { activity } from '../../lib/faults/activity.js'
import { readNote } from '../../lib/util/note-file.js'
import type { NotifyQueue } from '../../mount/kernel/notify.js'

const isPoison = (name: unknown): boolean => String(name) === 'poison'
const isPoisonOp = ([op]: unknown[]): boolean => isPoison((op as { name?: Buffer }).name)
let notifyRoot = (): void => {}
let hasMadePoison = false
const isPoisonMkdir = (): boolean => hasMadePoison
const isObject = (kind: string) => (args: unknown[]) => String(args[0]).includes(kind)

/** The module, class and methods of each place, and the calls that fail. They do so after the method has run. */
const PLACES: Record<string, [string, string, string, ((args: unknown[]) => boolean)?]> = {
  op: ['lib/tree/apply', 'OpApplier', 'apply merge', isPoisonOp],
  'stored-entry': ['lib/log/log', 'Log', 'keep'],
  mkdir: ['mount/filesystem', 'Filesystem', 'mkdir', ([, name]) => (hasMadePoison = isPoison(name))],
  // A mkdir has been carried out and recorded, but not answered.
  reply: ['mount/kernel/session', 'Session', 'handle', isPoisonMkdir],
  lookup: ['mount/filesystem', 'Filesystem', 'lookup', ([, name]) => isPoison(name)],
  history: ['lib/tree/history', 'History', 'sweep'],
  'previous-versions': ['lib/stand-ins/replaced-names', 'ReplacedNames', 'find'],
  gc: ['lib/maintenance/segment-compaction', 'Compactor', 'run'],
  scrub: ['lib/maintenance/verifier', 'Verifier', 'verify'],
  backups: ['lib/backup/target', 'Target', 'list'],
  prefetching: ['lib/file/prefetch/walk', 'Walk', 'reached'],
  events: ['mount/events/event-queue', 'EventQueue', 'add'],
  thumbnails: ['lib/gateway/thumbnails/cache', 'ThumbnailCache', 'get'],
  git: ['lib/git/directories', 'GitFolders', 'of', () => activity.current === 'git'],
  comparing: ['lib/maintenance/comparison/tree-checks', 'TreeChecks', 'digest'],
  'merge-bases': ['lib/text-merge/common-ancestor', 'CommonAncestors', 'isConcurrent'],
  'superseded-copies': ['lib/vfs/superseded/name-changes', 'NameChanges', 'readEntry'],
  'offline-work': ['lib/offline-work/recent-ops', 'RecentOps', 'readEntry'],
  'whole-folders': ['lib/tree/minor-files', 'MinorFiles', 'copyOf', () => activity.current === 'whole-folders'],
  alerts: ['lib/alerts/mass-changes', 'MassChanges', 'received'],
  mailboxes: ['lib/mailbox/contents', 'Contents', 'survey'],
  'entries-posted': ['lib/backup/target', 'Target', 'put', isObject('entries')],
  'pack-posted': ['lib/backup/target', 'Target', 'put', isObject('pack')],
  'letter-posted': ['lib/backup/target', 'Target', 'put', isObject('letter')],
  'entries-collected': ['lib/mailbox/receiver', 'Receiver', 'takeEntries'],
  'chunk-collected': ['lib/swarm/chunks/received-chunks', 'Arrivals', 'keep'],
  'pack-removed': ['lib/backup/target', 'Target', 'remove', isObject('pack')],
  'repack-stored': ['lib/swarm/chunks/received-chunks', 'Arrivals', 'keep'],
  'repack-applied': ['lib/tree/repack-table', 'RepackTable', 'add'],
  'repack-built': ['lib/maintenance/repack/chunk-builder', 'ChunkBuilder', 'sealAs'],
  'repack-released': ['lib/tree/repack-table', 'RepackTable', 'remove'],
  reopen: ['lib/drive', 'Drive', 'reopen'],
}

function failAt(place: string): void {
  const how = readNote(join(process.env.TEST_FAULTS!, place))
  if (how === 'throw') throw new RangeError('a bug with secret-name.txt\n    at secret-name.txt')
  if (how === 'disk') throw Object.assign(new Error('i/o error'), { code: 'EIO', syscall: 'write' })
  if (how === 'crash') process.kill(process.pid, 'SIGSEGV')
  if (how === 'kill-once') {
    fs.rmSync(join(process.env.TEST_FAULTS!, place))
    process.kill(process.pid, 'SIGKILL')
  }
  if (how === 'loop') spin(Infinity)
  if (how === 'work') spin(6000)
  if (how === 'deadlock') Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0)
  if (how === 'call on its mount') fs.existsSync(join(process.env.TEST_FAULTS!, 'mnt/missing'))
  if (how === 'search on its mount') spawn('missing', { env: { PATH: join(process.env.TEST_FAULTS!, 'mnt') } })
  if (how === 'call on its store') fs.existsSync(join(process.argv[2], 'missing'))
  if (how === 'wait') spawnSync('sleep', ['6'])
  if (how === 'die notifying') dieNotifying()
  if (how === 'long-merge') activity.during('receiving', () => progressSlowly(13_000))
}

/** Dies while a notification waits for a program, whose request has not been read. The program must change the root. */
function dieNotifying(): void {
  const pause = (ms: number) => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms)
  fs.rmSync(join(process.env.TEST_FAULTS!, 'signal'))
  while (!fs.existsSync(join(process.env.TEST_FAULTS!, 'program waits'))) pause(10)
  notifyRoot()
  const isStuck = (id: string) => /\(fuse-\d+\) D/.test(readNote(`/proc/self/task/${id}/stat`))
  while (!fs.readdirSync('/proc/self/task').some(isStuck)) pause(10)
  process.kill(process.pid, 'SIGKILL')
}

/** While the file 'notifications' exists, they are lost, as are those that wait in the queue when the daemon dies. */
async function interceptNotifications(): Promise<void> {
  const { Session } = await import('../../mount/kernel/session.js')
  const { invalEntry } = await import('../../mount/kernel/notify.js')
  const { attach } = Session.prototype
  Session.prototype.attach = function (transport, offset) {
    const queue = transport as unknown as NotifyQueue
    const { notify, pending } = queue
    const areLost = () => fs.existsSync(join(process.env.TEST_FAULTS!, 'notifications'))
    queue.notify = (key, message) => (areLost() ? 0 : notify(key, message))
    queue.pending = () => (areLost() ? 1 : pending())
    notifyRoot = () => void notify(1, invalEntry(1, Buffer.from('any')))
    attach.call(this, transport, offset)
  }
}

function progressSlowly(ms: number): void {
  const pause = new Int32Array(new SharedArrayBuffer(4))
  for (const endMs = performance.now() + ms; performance.now() < endMs; activity.beat()) Atomics.wait(pause, 0, 0, 10)
}

function spin(cpuMs: number): void {
  const start = process.cpuUsage()
  while (process.cpuUsage(start).user < cpuMs * 1000) for (let i = 0; i < 1e6; i++);
}

if (isMainThread && process.argv[1]?.endsWith('daemon.js')) {
  // The bundled program has its own copies of the classes.
  const { statSync } = fs
  const hidingBundle = (...args: Parameters<typeof statSync>) =>
    String(args[0]).includes('/packed/') ? undefined : statSync(...args)
  Object.assign(fs, { statSync: hidingBundle })
  syncBuiltinESMExports()
  const { every } = systemTimers
  systemTimers.every = (ms, run) => every(ms === 30_000 ? 1000 : ms, run)
  await interceptNotifications()
  process.on('SIGUSR2', () => failAt('signal'))
  for (const [place, [module, name, methods, fails = () => true]] of Object.entries(PLACES)) {
    type Classes = Record<string, { prototype: Record<string, (...args: unknown[]) => unknown> }>
    const { prototype } = ((await import(`../../${module}.js`)) as Classes)[name]
    for (const method of methods.split(' ')) {
      const original = prototype[method]
      prototype[method] = function (...args) {
        const result = original.apply(this, args)
        if (result instanceof Promise) return fails(args) ? result.finally(() => failAt(place)) : result
        if (fails(args)) failAt(place)
        return result
      }
    }
  }
}

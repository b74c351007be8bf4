/** inotify events for the changes of another device, and of the API. */
import test, { type Assert } from 'brittle'
import { fileURLToPath } from 'node:url'
import { writeFile } from '../../lib/client/whole-file.js'
import type { Drive } from '../../lib/drive.js'
import { entriesOf, isNameEvent, keyOf, type TreeEvent } from '../../lib/vfs/tree-events.js'
import { IS_LONG } from '../helpers/long.js'
import { MountedDevices, type MountedDevice } from '../helpers/mounted-devices.js'
import { need } from '../helpers/programs.js'
import { must, shell } from '../helpers/run.js'
import { scratchDir } from '../helpers/scratch.js'
import { until } from '../helpers/until.js'
import { Watching } from '../helpers/watching.js'

const helper = (name: string): string => fileURLToPath(new URL(`../helpers/${name}.js`, import.meta.url))
const wrote = (name: string): string => `MODIFY ${name}; CLOSE_WRITE ${name}`

/** A command on the other device, and its events. The folders w and w/sub, and the file other/own, are watched. */
const STEPS: [command: string, events: string][] = [
  ['echo 1 > w/new', `CREATE w/new; ${wrote('w/new')}`],
  ['echo 2 >> w/old', wrote('w/old')],
  ['echo 2 > w/program', wrote('w/program')],
  ['chmod 600 w/old', 'ATTRIB w/old'],
  ['mv w/new w/sub/moved', 'MOVED_FROM w/new; MOVED_TO w/sub/moved'],
  ['echo 3 > w/.tmp; mv w/.tmp w/old', `CREATE w/.tmp; ${wrote('w/.tmp')}; MOVED_FROM w/.tmp; MOVED_TO w/old`],
  ['ln -s old w/link', 'CREATE w/link'],
  ['rm w/link', 'DELETE w/link'],
  ['mkdir w/dir', 'CREATE,ISDIR w/dir'],
  ['mv w/dir other', 'MOVED_FROM,ISDIR w/dir'],
  ['echo 2 >> other/own', wrote('other/own')],
  ['mv other/own other/own2', 'MOVE_SELF other/own'],
  ['rm other/own2', 'ATTRIB other/own; DELETE_SELF other/own'],
  ['rm -r w/sub; mkdir w/sub', 'DELETE w/sub/moved; DELETE_SELF w/sub/; DELETE,ISDIR w/sub; CREATE,ISDIR w/sub'],
]

let marks = 0

/** Returns the events that `act` causes on the mount of `b`, without repetitions. */
async function eventsOf(devices: MountedDevices, watching: Watching, act: () => Promise<unknown>): Promise<string> {
  const [, b] = devices.all
  await act()
  await devices.settle()
  const mark = `/w/mark-${++marks}`
  await b.drive.mkdir(mark)
  const lines = (await watching.before(mark)).map((line) => line.replace(`${b.dir}/`, '').replace(',CLOSE ', ' '))
  // A change that is concurrent with the mark would be merged with it, which can adjust the folder's times.
  await devices.settle()
  return [...new Set(lines)].join('; ')
}

/**
 * Records the changes that a device makes itself, other than a new ctime for a hidden edit. It needs one if the writer's flush
 * overlaps the next write, because both ops then have the same times.
 */
function recordOps({ drive }: MountedDevice): () => string[] {
  const ops: string[] = []
  const submit = drive.engine.submit.bind(drive.engine)
  drive.engine.submit = (op, ...rest) => {
    if (op.type !== 'setattr' || op.facts?.reason !== 'hidden-edit' || op.mtime) ops.push(JSON.stringify(op))
    return submit(op, ...rest)
  }
  return () => ops
}

/** Applies the drive's events to a table of names, and returns those that did not fit the table. */
function checkSequence(drive: Drive, top: number): () => TreeEvent[] {
  const names = new Map<string, number>()
  const dirs = new Set([top])
  const wrong: TreeEvent[] = []
  const apply = (event: TreeEvent): void => {
    if (!isNameEvent(event) || !entriesOf(event).some(({ dir }) => dirs.has(dir))) return
    const [at, from] = [keyOf(event.at), event.type === 'moved' ? keyOf(event.from) : '']
    const expected = event.type === 'moved' ? event.replaced : event.type === 'removed' ? event.ino : 0
    if ((names.get(at) ?? 0) !== expected || (from && names.get(from) !== event.ino)) wrong.push(event)
    names.delete(from)
    if (event.type === 'removed') names.delete(at)
    else names.set(at, event.ino)
  }
  const happened = (events: readonly TreeEvent[]): void => {
    for (const event of events) if (event.type === 'created' && event.isDir) dirs.add(event.ino)
    events.forEach(apply)
  }
  drive.posix.watchers.add({ entryChanged() {}, inodeChanged() {}, happened })
  return () => wrong
}

const LISTING = `find . -printf '%p %y %m %l\\n' | sort; find . -type f -exec md5sum {} + | sort -k 2`
const listing = (dir: string): Promise<string> =>
  shell(`cd "${dir}"; ${LISTING}`).catch((error: Error) => error.message)
const change = (dir: string, seed: number, count: number): Promise<string> =>
  must(process.execPath, [helper('random-changes-child'), dir, String(seed), String(count)])

async function mirror(t: Assert, dir: string): Promise<string> {
  const copy = scratchDir(t)
  await new Watching(t, [process.execPath, helper('mirror-child'), dir, copy]).before('ready')
  return copy
}

async function expectSame(t: Assert, devices: MountedDevices, copy: string, dir: string): Promise<void> {
  await devices.settle()
  // A late event makes the mirror copy a folder again, so a second listing could catch it halfway.
  let [copied, wanted] = ['', '']
  const isSame = async (): Promise<boolean> => (copied = await listing(copy)) === (wanted = await listing(dir))
  await until('the copy is complete', isSame, { limitMs: 30_000, everyMs: 200 }).catch(() => {})
  t.is(copied, wanted, 'the copy equals the tree')
}

test('programs that watch a mount are told of changes from elsewhere', async (t) => {
  need('inotifywait', 'gio')
  const devices = await MountedDevices.start(t, ['a', 'b'])
  const [a, b] = devices.all
  await a.sh(
    'mkdir -p w/sub other r both; for f in w/old w/program other/own; do echo 1 > $f; done; chmod +x w/program',
  )
  await devices.settle()
  await b.sh('cat w/old w/program')
  const watching = await Watching.inotify(
    t,
    ['w', 'w/sub', 'other/own'].map((name) => b.path(name)),
  )
  const events = (act: () => Promise<unknown>): Promise<string> => eventsOf(devices, watching, act)
  await events(async () => {})

  await t.test('they get the events of a local change', async (t) => {
    for (const [command, expected] of STEPS) t.is(await events(() => a.sh(command)), expected, command)
    t.is(await b.sh('cat w/old w/program; ls w/sub'), '3\n2', 'the mount shows the true state')
  })

  await t.test('changes through the API raise events', async (t) => {
    const { drive } = b
    t.is(await events(() => drive.fs.writeFile('/w/api', '1')), `CREATE w/api; ${wrote('w/api')}`)
    t.is(await events(() => drive.chmod('/w/api', 0o600)), 'ATTRIB w/api')
    t.is(await events(() => drive.rename('/w/api', '/w/api2')), 'MOVED_FROM w/api; MOVED_TO w/api2')
    const whole = { data: Buffer.from('2'), mtimeMs: 1, xattrs: [] }
    const uploaded = await events(() => drive.placeWhole('/w/api2', whole, 'replace'))
    t.ok(uploaded.endsWith(`MOVED_TO w/api2; ${wrote('w/api2')}`), uploaded)
    t.is(await events(() => drive.rm('/w/api2')), 'DELETE w/api2')
  })

  await t.test('a file is closed only when its writer has closed it', async (t) => {
    const writer = await a.shell()
    const after = (command: string): Promise<string> => events(() => writer.ask(command))
    t.is(await after('exec 3> w/slow; echo 1 >&3'), 'CREATE w/slow; MODIFY w/slow')
    t.is(await after('head -c 6M /dev/urandom >&3'), 'MODIFY w/slow')
    t.is(await after('exec 3>&-'), 'CLOSE_WRITE w/slow', 'although nothing was left to write')
    t.is(await b.sh('md5sum < w/slow'), await a.sh('md5sum < w/slow'))
    t.ok((await after(': > w/empty')).endsWith('CLOSE_WRITE w/empty'))
    await writer.end()
  })

  await t.test('gio and drive.fs.watch are told', async (t) => {
    const gio = new Watching(t, ['gio', 'monitor', '-d', b.path('w')])
    await until('gio is watching', async () => (await b.sh('touch w/old'), gio.has('w/old')), { everyMs: 100 })
    const watcher = b.drive.fs.watch('/w')[Symbol.asyncIterator]()
    const first = watcher.next()
    await a.sh('mv w/old w/older')
    await gio.before(`renamed to ${b.path('w/older')}`)
    t.alike(
      [(await first).value, (await watcher.next()).value],
      ['old', 'older'].map((filename) => ({ eventType: 'rename', filename })),
    )
    await watcher.return?.()
  })

  await t.test('a copy that is kept by events alone equals the tree, and the log gains no op', async (t) => {
    const copy = await mirror(t, b.path('r'))
    const ops = recordOps(b)
    const wrong = checkSequence(b.drive, (await b.drive.stat('/r')).ino)
    for (let seed = 1; seed <= (IS_LONG ? 20 : 1); seed++) {
      await change(a.path('r'), seed, 600)
      await expectSame(t, devices, copy, b.path('r'))
    }
    t.alike(wrong(), [], 'each event starts from the state that the previous ones left')
    t.alike(ops(), [])
    t.is(await listing(b.path('r')), await listing(a.path('r')))
  })

  await t.test('it also does if both devices make changes', async (t) => {
    const copy = await mirror(t, b.path('both'))
    for (let seed = 1; seed <= (IS_LONG ? 20 : 1); seed++) {
      await Promise.all([change(a.path('both'), seed, 300), change(b.path('both'), seed + 100, 300)])
      await expectSame(t, devices, copy, b.path('both'))
    }
    await writeFile(b.drive, '/both/end', '')
    await devices.settle()
    t.is(await listing(b.path('both')), await listing(a.path('both')), "the kernel's caches are correct")
  })
})

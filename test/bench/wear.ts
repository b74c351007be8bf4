/**
 * npm run bench -- wear [--seconds N] [--files N] [--program FILE]: how much a trickle of small writes makes each of two
 * connected devices write to its disk, beside a plain folder. Each has its own ext4 on a loop device, whose sectors are
 * counted in /proc/diskstats. The drive already has N small files. `--program` measures another build. Needs root.
 */
import { closeSync, mkdirSync, openSync, readFileSync, writeSync } from 'node:fs'
import { mkdir, writeFile } from 'node:fs/promises'
import { basename, join } from 'node:path'
import { parseArgs } from 'node:util'
import { Sqlite } from '../../lib/util/sqlite.js'
import { joinDrive, TestDevice } from '../helpers/devices.js'
import { must, sleep } from '../helpers/run.js'
import { settled } from '../helpers/settled.js'

const { values } = parseArgs({
  options: {
    seconds: { type: 'string', default: '120' },
    files: { type: 'string', default: '5000' },
    program: { type: 'string' },
  },
})
const STEP_MS = 500
const STEPS = (Number(values.seconds) * 1000) / STEP_MS
/** Long enough for the devices to acknowledge and finalize the first files. */
const REST_MS = 75_000
const SECTORS_WRITTEN = 9

type Program = (dir: string) => { step(): void; end(): void }

const PROGRAMS: Record<string, Program> = {
  'a line appended to a log'(dir) {
    const fd = openSync(join(dir, 'app.log'), 'a')
    return { step: () => writeSync(fd, `${new Date().toISOString()} all is well\n`), end: () => closeSync(fd) }
  },
  'an SQLite commit in WAL mode'(dir) {
    const db = new Sqlite(join(dir, 'app.db'))
    db.exec('PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL; CREATE TABLE t(data)')
    return { step: () => db.exec('INSERT INTO t VALUES (randomblob(100))'), end: () => db.close() }
  },
}

const teardowns: (() => unknown)[] = []
const owner = { teardown: (end: () => unknown) => void teardowns.unshift(end) }

/** Mounts a new file system, and returns a function that tells how many KiB have been written to it. */
async function newDisk(dir: string): Promise<() => Promise<number>> {
  mkdirSync(dir)
  await must('mkfs.ext4', ['-q', '-E', 'lazy_itable_init=0,lazy_journal_init=0', `${dir}.img`, '8G'])
  await must('mount', ['-o', 'loop', `${dir}.img`, dir])
  owner.teardown(() => must('umount', ['-l', dir]))
  await must('rmdir', [join(dir, 'lost+found')])
  const name = basename((await must('findmnt', ['-no', 'SOURCE', dir])).trim())
  return async () => {
    await must('sync', ['-f', dir])
    const rows = readFileSync('/proc/diskstats', 'utf8').split('\n')
    return Number(rows.map((row) => row.trim().split(/\s+/)).find((row) => row[2] === name)![SECTORS_WRITTEN]) / 2
  }
}

async function measure(program: Program): Promise<number[]> {
  const [a, b] = ['a', 'b'].map((name) => new TestDevice(owner, name, {}, values.program))
  const plain = join(a.scratch, 'plain')
  const disks = [await newDisk(plain), await newDisk(a.store), await newDisk(b.store)]
  await a.mount()
  await mkdir(a.path('files'))
  for (let n = 0; n < Number(values.files); n++) await writeFile(a.path(`files/${n}`), String(n))
  await joinDrive(a, b)
  await b.mount()
  owner.teardown(() => Promise.all([a.unmount(), b.unmount()]))
  const running = [plain, a.dir].map(program)
  await settled([a, b])
  await sleep(REST_MS)
  const before = await Promise.all(disks.map((written) => written()))
  for (let n = 0; n < STEPS; n++) {
    for (const one of running) one.step()
    await sleep(STEP_MS)
  }
  await settled([a, b])
  const after = await Promise.all(disks.map((written) => written()))
  for (const one of running) one.end()
  return after.map((kib, i) => (kib - before[i]) / STEPS)
}

const results = await Promise.allSettled(Object.values(PROGRAMS).map(measure))
for (const end of teardowns) await end()
console.log('| KiB written for | ext4 | the writing device | the other device |\n|---|---|---|---|')
for (const [i, result] of results.entries()) {
  if (result.status === 'rejected') throw result.reason
  console.log(`| ${Object.keys(PROGRAMS)[i]} | ${result.value.map((kib) => kib.toFixed(1)).join(' | ')} |`)
}

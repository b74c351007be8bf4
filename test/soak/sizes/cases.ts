/** The cases of `npm run soak -- sizes`. `scaled` turns the full size into that of the run. */
import { watch } from 'node:fs'
import { join } from 'node:path'
import type { TestDevice } from '../../helpers/devices.js'
import { until } from '../../helpers/until.js'
import { LIMIT_MS, type Rig } from './rig.js'

type Case = (rig: Rig, scaled: (full: number) => number) => Promise<void>

const PAGE_BYTES = 4096
const FILES_A_FOLDER = 1000

/** A Python program, since a shell would start a process for each call. */
const python = (program: string): string => `python3 - <<'END'\nimport os, random, sqlite3\n${program}\nEND`

function expect(what: string, actual: string | number, expected: string | number): void {
  if (String(actual) !== String(expected)) throw new Error(`${what}: expected ${expected}, found ${actual}`)
}

async function expectSame(rig: Rig, script: string): Promise<void> {
  expect(script, await rig.sh(rig.lap, script), await rig.sh(rig.desk, script))
}

const file: Case = async (rig, scaled) => {
  const pages = scaled(5e9 / PAGE_BYTES)
  const edit = python(`fd = os.open('disk.img', os.O_RDWR)
for n in range(${scaled(50_000)}):
    os.pwrite(fd, os.urandom(${PAGE_BYTES}), random.randrange(${pages}) * ${PAGE_BYTES})
    if n % 100 == 0: os.fsync(fd)`)
  await rig.step('write', () => rig.sh(rig.desk, `head -c ${pages * PAGE_BYTES} /dev/urandom >disk.img`))
  await rig.step('sync', () => rig.sync())
  for (const device of [rig.desk, rig.lap]) {
    await rig.step(`edit in place on ${device.name}`, () => rig.sh(device, edit))
    await rig.step('sync the edits', () => rig.sync())
  }
  await rig.step('read on both', () => expectSame(rig, 'cksum disk.img'))
}

const log: Case = async (rig, scaled) => {
  const [parts, more] = [5, 100]
  const lines = parts * scaled(100_000)
  // Quick appends are combined. Syncing the folder ends an extent, as a pause does in a log that grows slowly.
  const append = (device: TestDevice, count: number): Promise<string> =>
    rig.sh(
      device,
      python(`fd = os.open('app.log', os.O_WRONLY | os.O_APPEND | os.O_CREAT)
folder = os.open('.', os.O_RDONLY)
for n in range(${count}):
    os.write(fd, b'${device.name} has handled request %d\\n' % n)
    os.fdatasync(fd if n % 10 else folder)`),
    )
  for (let part = 1; part <= parts; part++)
    await rig.step(`append, part ${part}`, () => append(rig.desk, lines / parts))
  await rig.step('sync', () => rig.sync())
  await rig.step('read on both', () => expectSame(rig, 'cksum app.log'))
  await rig.apart('append', (device) => append(device, more))
  await rig.step('edit', () =>
    rig.sh(rig.lap, 'printf DESK | dd of=app.log conv=notrunc status=none').then(() => rig.sync()),
  )
  await expectSame(rig, 'cksum app.log')
  expect('lines', await rig.sh(rig.desk, 'wc -l <app.log'), lines + 2 * more)
}

const database: Case = async (rig, scaled) => {
  const rows = scaled(50_000)
  // A row fills a page.
  const sql = (device: TestDevice, program: string): Promise<string> =>
    rig.sh(device, python(`db = sqlite3.connect('app.db')\n${program}\ndb.commit()`))
  const update = (device: TestDevice, count: number): Promise<string> =>
    sql(
      device,
      `for n in range(${count}):
    db.execute('UPDATE t SET data = randomblob(3000) WHERE id = ?', (random.randrange(${rows}),))
    if n % 100 == 0: db.commit()`,
    )
  const fill = `db.execute('CREATE TABLE t(id INTEGER PRIMARY KEY, data)')
db.executemany('INSERT INTO t VALUES (?, randomblob(3000))', ((n,) for n in range(${rows})))`
  await rig.step('fill and update', () => sql(rig.desk, fill).then(() => update(rig.desk, scaled(500_000))))
  await rig.step('sync', () => rig.sync())
  await rig.step('read on both', () => expectSame(rig, 'cksum app.db'))
  await rig.apart('update', (device) => update(device, 100))
  const check = 'for db in app*.db; do sqlite3 "$db" "PRAGMA integrity_check"; done | xargs'
  await rig.step('check both versions', async () => expect('the check', await rig.sh(rig.lap, check), 'ok ok'))
}

const folder: Case = async (rig, scaled) => {
  const { desk, lap } = rig
  const names = scaled(200_000)
  const synced = (work: Promise<unknown>): Promise<void> => work.then(() => rig.sync())
  const list = async (path: string): Promise<void> =>
    expect(`the names in ${path}`, await rig.sh(lap, `ls -l ${path} | grep -c ^-`), names)
  await synced(rig.sh(desk, 'mkdir mail'))
  const seen = new Set<unknown>()
  const watcher = watch(lap.path('mail'), (_, name) => seen.add(name))
  const create = python(`for n in range(${names}): open('mail/%d' % n, 'w').write('message %d' % n)`)
  await rig.step('create, while lap watches', () => synced(rig.sh(desk, create))).finally(() => watcher.close())
  if (seen.size === 0) throw new Error('the watcher has seen nothing')
  await rig.step('list', () => list('mail'))
  await rig.step('move', () => synced(rig.sh(desk, 'mkdir old; find mail -type f -exec mv -t old {} +')))
  await rig.step('snapshot', () => synced(rig.dfs(desk, 'snapshot', 'create', 'first')))
  await rig.dfs(desk, 'backup', 'add', 'usb', join(desk.scratch, 'usb'))
  await rig.step('back up', () => rig.dfs(desk, 'backup', 'run'))
  await rig.step('delete', () => synced(rig.sh(desk, 'rm -r old')))
  await rig.step('restore', () => synced(rig.dfs(desk, 'restore', '/old')))
  await until('the folder is back', () => list('old').then(() => true), { limitMs: LIMIT_MS })
}

/** A program that writes `text` to the files with these numbers below `dir`. */
const writing = (dir: string, from: number, to: number, text: string): string =>
  python(`for n in range(${from}, ${to}):
    if n == ${from} or n % ${FILES_A_FOLDER} == 0: os.makedirs('${dir}/%d' % (n // ${FILES_A_FOLDER}), exist_ok=True)
    open('${dir}/%d/%d' % (n // ${FILES_A_FOLDER}, n), 'w').write('${text} %d' % n)`)

const countFiles = (rig: Rig, pattern = '*'): Promise<string> =>
  rig.sh(rig.lap, `find . -type f -name '${pattern}' | wc -l`)

const changes: Case = async (rig, scaled) => {
  const [each, conflicts] = [scaled(100_000), scaled(10_000)]
  const total = 2 * each - conflicts
  await rig.step('create', () => rig.sh(rig.desk, writing('src', 0, total, 'first')).then(() => rig.sync()))
  await rig.apart('change files', (device) => {
    const from = device === rig.desk ? 0 : total - each
    return rig.sh(device, writing('src', from, from + each, device.name))
  })
  expect('conflict copies', await countFiles(rig, '*(conflict*'), conflicts)
  expect('files', await countFiles(rig), total + conflicts)
}

const imports: Case = async (rig, scaled) => {
  const each = scaled(250_000)
  await rig.apart('create files', (device) => rig.sh(device, writing(device.name, 0, each, device.name)))
  expect('files', await countFiles(rig), 2 * each)
}

export const CASES: Record<string, Case> = { file, log, database, folder, changes, imports }

/** A program that is running in a whole folder keeps its version (docs/reference/git.md#whole-folders). */
import test from 'brittle'
import { spawnSync } from 'node:child_process'
import { longTest } from '../helpers/long-test.js'
import { MountedDevices, Program, type MountedDevice } from '../helpers/mounted-devices.js'
import { Skipped } from '../helpers/skipped.js'
import { until } from '../helpers/until.js'

/** Every file with its contents. */
const show = (folder: string): string => `(cd "${folder}"; grep -r '' . | sort | xargs)`

async function versionsOn(devices: MountedDevices, device: MountedDevice) {
  return until('both versions are listed', async () => {
    await devices.settle()
    const { versions } = (await device.drive.conflicts())[0].folder!
    return versions.length === 2 && versions
  })
}

test('programs on two devices each go on in their own version', async (t) => {
  const devices = await MountedDevices.start(t, ['desk', 'lap'], { wholeFolders: 'on', retention: 'auto' })
  const [desk, lap] = devices.all
  await desk.sh('mkdir -p db/tables; cd db; touch LOCK; echo 0 >CURRENT; echo 0 >log; echo 0 >tables/0')
  await devices.part()
  const shells = { a: await desk.shell(), b: await lap.shell() }
  const own = (mark: string): string =>
    `./CURRENT:${mark}2 ./log:0 ./log:${mark}1 ./log:${mark}2 ./tables/${mark}1:1 ./tables/${mark}2:2 ./tables/${mark}3:3`
  for (const [mark, shell] of Object.entries(shells))
    await shell.ask(
      `top=$PWD/db; cd db/tables; exec 3<../LOCK 4>>../log; flock 3; echo ${mark}1 >&4; echo 1 >${mark}1; rm 0`,
    )
  await lap.sh('echo other >outside')
  await devices.meet()
  await versionsOn(devices, desk)
  t.is(await desk.sh('cat outside'), 'other', 'other files are not held back')
  for (const [mark, shell] of Object.entries(shells)) {
    const byPath = `echo 3 >"$top/tables/${mark}3"; echo ${mark}2 >"$top/new"; mv "$top/new" "$top/CURRENT"`
    t.is(
      await shell.ask(`echo ${mark}2 >&4; echo 2 >${mark}2; ${byPath}; [ /dev/fd/4 -ef "$top/log" ] || echo moved`),
      '',
    )
    t.is(await shell.ask(show('$top')), own(mark))
  }
  for (const [device, mark] of [
    [desk, 'b'],
    [lap, 'a'],
  ] as const) {
    const [other, inUse] = await versionsOn(devices, device)
    t.alike([inUse.path.toString(), inUse.isThisDevice], ['/db', true])
    t.is(await device.sh(show(`.${other.path.toString()}`)), own(mark), "the other's version lies beside it")
  }
  for (const shell of Object.values(shells)) await shell.end()
  const winner = await until('both show the same version', async () => {
    const [here, there] = [await desk.sh(show('db')), await lap.sh(show('db'))]
    return here === there && here
  })
  t.ok([own('a'), own('b')].includes(winner))
  await until('no mount shows the mixture', async () => {
    for (const { drive } of devices.all) drive.replica.acknowledge()
    await devices.settle()
    for (const { drive } of devices.all) await drive.replica.finalize().then(() => drive.afterMerge.flush())
    return !`${await desk.sh('ls')}${await lap.sh('ls')}`.includes('mixed')
  })
  await desk.drive.resolveConflict('/db', winner === own('a') ? 'theirs' : 'mine')
  await devices.settle()
  t.is(await lap.sh(show('db')), own(winner === own('a') ? 'b' : 'a'))
})

test('a program that only holds its lock, or writes while its version is copied, loses nothing', async (t) => {
  const devices = await MountedDevices.start(t, ['desk', 'lap'], { wholeFolders: 'on', retention: 'auto' })
  const [desk, lap] = devices.all
  await desk.sh(
    'for db in idle busy; do mkdir $db; touch $db/LOCK $db/CURRENT; done; cd busy; touch $(seq -f old%g 300)',
  )
  await devices.part()
  await lap.sh('echo lap >idle/CURRENT; echo lap >busy/CURRENT')
  const shell = await desk.shell()
  const write = 'n=$((n+1)); echo $n >&4; mkdir busy/t; echo $n >busy/t/file; mv busy/t busy/$n; rm -rf busy/$((n-2))'
  await shell.ask(`exec 3<idle/LOCK 4>>busy/CURRENT; flock 3; n=0; while [ ! -e stop ]; do ${write}; done & writer=$!`)
  await lap.connect([await desk.connect([])])
  await until('all have saved', async () => {
    const conflicts = await desk.drive.conflicts()
    return conflicts.length === 2 && conflicts.every(({ folder }) => folder!.versions.length === 2)
  })
  t.is(shell.output.replace(/done-\d+\n/, ''), '', 'no call has failed')
  const count = Number(await shell.ask('touch stop; wait $writer; tail -n 1 busy/CURRENT'))
  t.is(await shell.ask(`seq ${count} | cmp - busy/CURRENT; cat busy/*/file | sort -n | xargs`), `${count - 1} ${count}`)
  t.is(await shell.ask('ls busy | wc -l; cat idle/CURRENT'), '304')
})

const PYTHON = '/usr/bin/python3'
/** Runs each line of its input. `add` writes enough for new tables, and `marks` reads every record. */
const LEVELDB = `
import os, plyvel, sys
db = plyvel.DB(sys.argv[1], create_if_missing=True, write_buffer_size=65536, paranoid_checks=True)
def add(mark):
    for n in range(200): db.put(b'%s %d' % (mark.encode(), n), os.urandom(1000))
    db.compact_range()
def marks():
    found = [key.split()[0].decode() for key, _ in db.iterator(verify_checksums=True)]
    print(*sorted(set(found)), len(found), flush=True)
for line in sys.stdin: exec(line)
`

longTest('LevelDB runs on two devices through a merge', async (t) => {
  if (spawnSync(PYTHON, ['-c', 'import plyvel']).status !== 0) throw new Skipped('python3-plyvel is missing')
  const devices = await MountedDevices.start(t, ['desk', 'lap'], { wholeFolders: 'on', locks: 'connected' })
  const [desk, lap] = devices.all
  const open = (device: MountedDevice, path = 'db'): Program =>
    new Program(t, PYTHON, ['-c', LEVELDB, device.path(path)], (mark) => `print('${mark}', flush=True)`)
  const first = open(desk)
  await first.ask("add('base')")
  await devices.settle()
  await open(lap).ended
  await first.ask("add('base')")
  await first.end()
  await devices.part()
  t.alike(await desk.drive.conflicts(), [], 'a refused attempt to open it is no change')
  const running = Object.entries({ a: open(desk), b: open(lap) })
  for (const [mark, program] of running) await program.ask(`add('${mark}1')`)
  await devices.meet()
  await versionsOn(devices, desk)
  for (const [mark, program] of running) {
    t.is(await program.ask(`add('${mark}2'); marks()`), `${mark}1 ${mark}2 base 600`)
    await program.end()
  }
  const found: string[] = []
  await until('no view is left', async () => (await desk.sh('ls')) === (await lap.sh('ls')))
  for (const { path } of await versionsOn(devices, lap)) found.push(await open(lap, path.toString()).ask('marks()'))
  t.alike(found.sort(), ['a1 a2 base 600', 'b1 b2 base 600'])
})

/** Lock files that devices create under one name at the same time are one lock, whichever of them keeps the name. */
import test from 'brittle'
import { MountedDevices, Program } from '../helpers/mounted-devices.js'
import { need } from '../helpers/programs.js'

test('lock files that were created concurrently exclude each other', async (t) => {
  need('python3')
  const devices = await MountedDevices.start(t, ['a', 'b'], { locks: 'connected' })
  const [a, b] = devices.all
  const [onA, onB] = await Promise.all([a.shell(), b.shell()])
  const tryLock = (shell: Program, fd: number) => shell.ask(`flock -n ${fd}; echo $?`)
  const tryName = (name: string) =>
    Promise.all(devices.all.map(async (device) => (await device.attempt(`flock -n ${name} true`)).code))

  // The later file keeps the name, so all files of `a` lose theirs.
  await devices.part()
  await onA.ask(': >empty; exec 3<empty 4>writable 5>removed 6<removed 7>filled; echo a >&7')
  await onA.ask(': >frozen; exec 8<frozen; flock 8')
  await a.drive.files.flushAll()
  await a.drive.journal.entered()
  await onB.ask(': >empty; : >writable; : >removed; : >frozen; echo b >filled')
  await devices.meet()
  // An equal copy is removed when its last writer closes it.
  await onA.ask('exec 5>&-')
  await devices.settle()

  for (const [name, fd] of Object.entries({ empty: 3, writable: 4, removed: 6, filled: 7 })) {
    t.is(await onA.ask(`test ${name} -ef /dev/fd/${fd}; echo $?`), '1', `${name}: the open file has lost its name`)
    t.is(await tryLock(onA, fd), '0')
    t.alike(await tryName(name), [1, 1], `${name}: its lock excludes programs on both devices`)
    const waiting = a.sh(`flock ${name} cat guarded`)
    await onA.ask(`echo ${name} >guarded; flock -u ${fd}`)
    t.is(await waiting, name)
    for (const holder of [onA, onB]) {
      await holder.ask(`exec 9<${name}; flock 9`)
      t.is(await tryLock(onA, fd), '1', `${name}: and their locks exclude it`)
      await onA.ask(`flock -u ${fd}`)
      await holder.ask('flock -u 9; exec 9<&-')
    }
  }

  await onA.ask('exec 7>&-')
  await devices.settle()
  t.is(await a.sh('flock filled flock -n filled?*conflict* echo both'), 'both', 'a closed copy is a file of its own')

  // An O_PATH descriptor reaches the frozen version after its last close, as a name in the kernel's cache briefly does.
  const python = new Program(
    t,
    'python3',
    ['-uc', 'import os, sys\nfor l in sys.stdin: exec(l)'],
    (m) => `print("${m}")`,
  )
  const cached = await python.ask(`print(os.open(${JSON.stringify(a.path('frozen'))}, os.O_PATH))`)
  await onA.ask('exec 8<&-')
  await onB.ask('exec 9<frozen; flock 9')
  const late = await a.attempt(`flock -n /proc/${python.child.pid}/fd/${cached} true`)
  t.ok(/Stale file handle/.test(late.stderr), 'the kernel is told to look up the name of a dropped version again')
})

test('an empty locked file can be written after another device removes it', async (t) => {
  const devices = await MountedDevices.start(t, ['a', 'b'], { locks: 'connected' })
  const [a, b] = devices.all
  const onA = await a.shell()
  await devices.part()
  await onA.ask('mkdir folder; exec 3>folder/pid 4>copy; flock 3; flock 4')
  await a.drive.files.flushAll()
  await a.drive.journal.entered()
  await b.sh(': >copy')
  await devices.meet()
  await b.sh('rm -r folder copy?*conflict*')
  await devices.settle()

  t.is(await onA.ask('echo one >&3; sync /dev/fd/3; : >copy; echo two >&4; exec 3>&- 4>&-'), '')
  await a.drive.files.flushAll()
  t.absent(a.drive.journal.stopped)
  await devices.settle()
  for (const device of devices.all) t.is(await device.sh('cat pid* copy*'), 'one\ntwo')
})

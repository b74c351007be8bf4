/** A file does not change under a program that has it locked or open for writing. Uses real mounts and programs. */
import test from 'brittle'
import { etagOf } from '../../lib/gateway/content.js'
import { add, checkStores, create, databases, MODES, texts, WHO } from '../helpers/databases.js'
import { MountedDevices, Program, type MountedDevice } from '../helpers/mounted-devices.js'
import { need } from '../helpers/programs.js'

test('a lock freezes a file, and a handle that may write keeps its version', async (t) => {
  const devices = await MountedDevices.start(t, ['a', 'b', 'c'])
  const [a, b, c] = devices.all
  const [onA, onB, onC] = await Promise.all(devices.all.map((device) => device.shell()))

  const changes = {
    rewritten: 'echo new >$f',
    replaced: 'echo new >tmp; mv tmp $f',
    removed: 'rm $f',
    moved: 'mv $f elsewhere; echo new >$f',
  }
  for (const [f, change] of Object.entries(changes)) {
    await onA.ask(`echo old >${f}; exec 5<${f}; flock -s 5`)
    const number = await a.sh(`stat -c %i ${f}`)
    await devices.settle()
    await b.sh(`f=${f}; ${change}; echo ${f} >other`)
    await devices.settle()
    t.is(
      await a.sh(`cat ${f} other; stat -c %i ${f}`),
      `old\n${f}\n${number}`,
      `${f} while locked: frozen, and other files go on`,
    )
    await onA.ask('exec 5<&-')
    await devices.settle()
    t.is(
      await a.sh(`cat ${f} || echo gone`),
      f === 'removed' ? 'gone' : 'new',
      `${f}: the change shows after the close`,
    )
  }
  t.alike(await a.drive.conflicts(), [], 'a program that only reads causes no conflict')

  await onA.ask('echo 1111 >thawed; exec 5<>thawed; flock 5')
  await devices.settle()
  await b.sh('echo 22222222 >thawed')
  await devices.settle()
  t.is(
    await onA.ask('chmod 600 thawed; flock -u 5; flock 5; cat <&5; stat -c %a thawed'),
    '22222222\n600',
    'the next lock sees the change',
  )
  await b.sh('echo 333 >thawed')
  await devices.settle()
  await onA.ask('echo mine >&5; exec 5<&-')
  t.alike(
    await texts(t, devices, 'thawed'),
    ['22222222\nmine', '333'],
    'a write under the lock goes to the version that the program saw',
  )

  await onA.ask('echo 1 >log; exec 5>>log; flock 5')
  await devices.settle()
  await b.sh('echo 2 >>log')
  await devices.settle()
  await onA.ask('echo 3 >&5; exec 5<&-')
  t.alike(await texts(t, devices, 'log'), ['1\n2\n3'], 'appends under a lock are merged')

  const saves = { renamed: 'echo new >tmp; mv tmp $f', vim: 'mv $f $f~; echo new >$f; rm $f~', deleted: 'rm $f' }
  for (const [f, save] of Object.entries(saves)) {
    await onA.ask(`echo old >${f}; exec 5>>${f} 6>>${f}`)
    await devices.part()
    await b.sh(`f=${f}; ${save}`)
    await devices.meet()
    const theirs = f === 'deleted' ? [] : ['new']
    t.alike(await texts(t, devices, f), theirs, `${f} while open for writing: the change shows`)
    await onA.ask('echo 1 >&5; exec 5>&-; echo 2 >&6; exec 6>&-')
    t.alike(await texts(t, devices, f), ['old\n1\n2', ...theirs], `${f}: what is written afterwards is kept`)
    t.is(await a.sh(`stat -c %z ${f}`), await b.sh(`stat -c %z ${f}`), `${f}: with one ctime`)
  }
  await onA.ask('echo old >own; exec 5>>own; rm own; echo 1 >&5; exec 5>&-')
  t.alike(await texts(t, devices, 'own'), [], 'a file that this device removed stays removed')

  await onA.ask('exec 5<>both 6<>emptied; echo base >emptied')
  await devices.part()
  await onA.ask('echo a1 >&5; : >emptied; sync both emptied')
  await onB.ask('exec 5<>both; echo b1 >&5; echo text-of-b >emptied')
  await devices.meet()
  await onA.ask('echo a2 >&5; echo a >&6')
  await onB.ask('echo b2 >&5')
  await devices.settle()
  await Promise.all([onA, onB].map((shell) => shell.ask('exec 5<&- 6<&-')))
  t.alike((await texts(t, devices, 'both')).sort(), ['a1\na2', 'b1\nb2'], 'two writers')
  t.alike((await texts(t, devices, 'emptied')).sort(), ['a', 'text-of-b'], 'a save that had only just begun')

  // The third device has nothing to do with the conflict, but its program has read the version that loses.
  await a.sh('echo 0 >third')
  await devices.settle()
  await b.disconnect()
  await a.sh('echo aaa >third; sync third')
  await onC.ask('until grep -q aaa third; do sleep 0.01; done; exec 5<>third; read -r line <&5')
  await b.sh('echo bbbbbbbb >third; sync third')
  await devices.meet()
  await onC.ask('echo c >&5; exec 5<&-')
  t.alike(
    (await texts(t, devices, 'third')).filter((text) => text !== 'aaa'),
    ['aaa\nc', 'bbbbbbbb'],
  )
  t.is(await c.sh('cat third'), 'aaa\nc')
  await checkStores(t, devices)
})

test('SQLite databases stay whole where locks are local', async (t) => {
  need('sqlite3')
  const devices = await MountedDevices.start(t, ['a', 'b'], { locks: 'local' })
  const [a, b] = devices.all
  const made = async (stem: string, mode: string) => {
    await a.sql(`${stem}.db`, create(mode))
    await devices.settle()
    return `${stem}.db`
  }

  for (const mode of MODES) {
    let file = await made(`read-${mode}`, mode)
    let program = a.database(file)
    await program.ask(`pragma cache_size = 5; ${add('first')} begin; ${add('second', 300)}`)
    await devices.settle()
    t.is(await b.sql(file, WHO), 'first', `${mode}: a reader elsewhere sees what is committed`)
    await devices.settle()
    t.is(await program.ask('commit;'), '')
    await program.end()
    t.alike(await databases(t, devices, `read-${mode}`), ['first+second'], `${mode}: and changes nothing`)

    file = await made(`written-${mode}`, mode)
    program = a.database(file)
    await program.ask(`pragma cache_size = 5; begin; ${add('a', 300)}`)
    await devices.settle()
    t.is(await b.sql(file, add('b')), '')
    await devices.settle()
    t.is(await program.ask(`commit; ${add('a2')}`), '')
    await program.end()
    t.alike(
      (await databases(t, devices, `written-${mode}`)).sort(),
      ['a+a2', 'b'],
      `${mode}: a writer elsewhere, in mid-transaction`,
    )

    file = await made(`open-${mode}`, mode)
    await devices.part()
    const programs = [a.database(file), b.database(file)]
    await programs[0].ask(add('a1'))
    await programs[1].ask(add('b1'))
    await devices.meet()
    for (const round of [2, 3]) {
      t.is((await programs[0].ask(add(`a${round}`))) + (await programs[1].ask(add(`b${round}`))), '')
      await devices.settle()
    }
    for (const one of programs) await one.end()
    t.alike(
      (await databases(t, devices, `open-${mode}`)).sort(),
      ['a1+a2+a3', 'b1+b2+b3'],
      `${mode}: open on both while they are apart`,
    )

    // Both devices continue in the same journal, and finish with it in the opposite order.
    file = await made(`finished-${mode}`, mode)
    const first = a.database(file)
    await first.ask(mode === 'wal' ? add('base') : `begin; ${add('base')}`)
    await devices.part()
    const second = b.database(file)
    await first.ask(`${add('a', 40)} ${mode === 'wal' ? '' : 'commit;'}`)
    await a.sh(`sync ${file}*`)
    await second.ask(add('b', 80))
    await a.drive.journal.entered()
    await b.drive.journal.entered()
    for (const [device, one] of [
      [a, first],
      [b, second],
    ] as const) {
      await one.end()
      await device.drive.journal.entered()
    }
    await devices.meet()
    t.is(await a.sh(`ls | grep -c '^finished.*db-' || true`), '0', `${mode}: no finished journal is left`)
    t.alike((await databases(t, devices, `finished-${mode}`)).sort(), ['a', 'b'])

    for (const order of [
      ['a', 'b'],
      ['b', 'a'],
    ]) {
      const stem = `crashed-${mode}-${order[0]}`
      file = await made(stem, mode)
      await devices.part()
      for (const who of order) {
        if (who === 'b') await b.sql(file, add('b', 40))
        else {
          program = a.database(file)
          await program.ask(`pragma cache_size = 5; ${add('a')} begin; ${add('unfinished', 300)}`)
          await program.kill()
          await a.stop()
          await a.start()
        }
      }
      await devices.meet()
      if (order[0] === 'a') {
        t.alike((await databases(t, devices, stem)).sort(), ['a', 'b'], `${mode}: a journal that a crash has left`)
      } else {
        await b.drive.resolveConflict(`/${file}`, 'mine')
        t.alike(await databases(t, devices, stem), ['b'], `${mode}: the journal goes with the version that is not kept`)
      }
    }
  }
  await checkStores(t, devices)
})

test('a database that loses its name between the open and the first lock keeps its journals', async (t) => {
  need('sqlite3', 'python3')
  // Otherwise only one device could have a database of that name open in WAL mode.
  const devices = await MountedDevices.start(t, ['a', 'b'], { locks: 'local' })
  const [a, b] = devices.all
  const connect = async (device: MountedDevice, file: string) => {
    const program = new Program(
      t,
      'python3',
      ['-uc', 'import sys\nfor line in sys.stdin: exec(line)'],
      (mark) => `print('${mark}')`,
    )
    await program.ask(`import os, sqlite3; db = sqlite3.connect('${device.path(file)}', isolation_level=None)`)
    return program
  }
  const write = (program: Program, who: string) => program.ask(`db.execute("${add(who, 40)}")`)

  for (const mode of MODES) {
    await devices.part()
    for (const [device, who] of [
      [a, 'a'],
      [b, 'b'],
    ] as const)
      await device.sql(`twice-${mode}.db`, create(mode) + add(who))
    const programs = [await connect(a, `twice-${mode}.db`), await connect(b, `twice-${mode}.db`)]
    await devices.meet()
    for (const round of [2, 3]) {
      t.is(await write(programs[0], `a${round}`), '')
      await devices.settle()
      t.is(await write(programs[1], `b${round}`), '')
      await devices.settle()
    }
    for (const one of programs) await one.kill()
    t.alike((await databases(t, devices, `twice-${mode}`)).sort(), ['a+a2+a3', 'b+b2+b3'], `${mode}: created on both`)

    const file = `replaced-${mode}.db`
    await a.sql(file, create(mode))
    await devices.settle()
    const program = await connect(a, file)
    await b.sql('new.db', create(mode) + add('b'))
    await b.sh(`mv new.db ${file}`)
    await devices.settle()
    t.is(await write(program, 'a'), '')
    await devices.settle()
    await program.kill()
    t.alike(
      (await databases(t, devices, `replaced-${mode}`)).sort(),
      ['a', 'b'],
      `${mode}: replaced by the other device`,
    )
  }
  await checkStores(t, devices)
})

test('a rollback that fails before its first fsync keeps its journal', async (t) => {
  need('sqlite3', 'python3')
  const devices = await MountedDevices.start(t, ['a', 'b'], { locks: 'local' })
  const [a, b] = devices.all
  for (const writerIs of ['away', 'connected']) {
    const file = `${writerIs}.db`
    await a.sql(file, create('delete'))
    await devices.settle()
    const reader = new Program(
      t,
      'python3',
      ['-uc', 'import sys\nfor line in sys.stdin: exec(line)'],
      (mark) => `print('${mark}')`,
    )
    await reader.ask(`import fcntl, os; path = '${b.path(file)}'; f = open(path, 'rb'); before = f.read(); f.close()`)
    const writer = a.database(file)
    await writer.ask(`pragma cache_size = 5; begin; ${add('a', 300)}`)
    await (writerIs === 'away' ? devices.part() : devices.settle())
    // Roll back partially, as SQLite does if it cannot read the rest of the journal.
    await reader.ask('fd = os.open(path, os.O_RDWR); fcntl.lockf(fd, fcntl.LOCK_EX, 510, (1 << 30) + 2)')
    await reader.ask('os.pwrite(fd, before[:16384], 0); fcntl.lockf(fd, fcntl.LOCK_UN); os.close(fd)')
    await reader.end()
    await b.drive.sync()
    await writer.ask('commit;')
    await writer.end()
    await devices.meet()
    t.alike(
      (await databases(t, devices, writerIs)).filter((who) => who !== 'ok'),
      ['a'],
      `the writer is ${writerIs}`,
    )
  }
  await checkStores(t, devices)
})

test('a rollback that a conflict interrupts leaves whole databases', async (t) => {
  need('sqlite3', 'python3')
  const devices = await MountedDevices.start(t, ['a', 'b'])
  const [a, b] = devices.all
  for (const first of ['commit', 'rollback']) {
    const file = `${first}.db`
    await a.sql(file, create('delete'))
    await devices.settle()
    // This program imitates SQLite's rollback, and can be paused between the steps.
    const reader = new Program(
      t,
      'python3',
      ['-uc', 'import sys\nfor line in sys.stdin: exec(line)'],
      (mark) => `print('${mark}')`,
    )
    await reader.ask(`import fcntl, os; path = '${b.path(file)}'; f = open(path, 'rb'); before = f.read(); f.close()`)
    const writer = a.database(file)
    await writer.ask(`pragma cache_size = 5; begin; ${add('a', 300)}`)
    await devices.part()
    const steps = [
      async () => {
        await writer.ask('commit;')
        await writer.end()
        await a.drive.journal.entered()
      },
      async () => {
        await reader.ask(
          'fd = os.open(path, os.O_RDWR); fcntl.lockf(fd, fcntl.LOCK_EX, 1, 1 << 30); fcntl.lockf(fd, fcntl.LOCK_EX, 510, (1 << 30) + 2)',
        )
        await reader.ask('os.pwrite(fd, before[:4096], 0); os.fsync(fd)')
        await b.drive.journal.entered()
      },
    ]
    for (const step of first === 'commit' ? steps : steps.reverse()) await step()
    await devices.meet()
    t.is(
      await reader.ask(
        "os.pwrite(fd, before, 0); os.ftruncate(fd, len(before)); os.fsync(fd); os.unlink(path + '-journal'); os.close(fd)",
      ),
      '',
    )
    await reader.end()
    t.alike(
      (await databases(t, devices, first)).filter((who) => who !== 'ok'),
      ['a'],
      `the ${first} comes first`,
    )
  }
  await checkStores(t, devices)
})

test('a mount shows an earlier edit that leaves the size, the times and the last change of a file as they are', async (t) => {
  const devices = await MountedDevices.start(t, ['a', 'b'])
  const [a, b] = devices.all
  await a.sh('echo base >f')
  await devices.part()
  await a.sh('echo EDIT >f; sync f')
  await a.drive.journal.settle()
  t.is(await b.sh('echo more >>f; sync f; cat f'), 'base\nmore')
  await devices.meet()
  t.is(await b.sh('cat f'), 'EDIT\nmore')
})

test('locks and ETags notice a change that is merged in before the last one', async (t) => {
  const devices = await MountedDevices.start(t, ['a', 'b'])
  const [a, b] = devices.all
  const onB = await b.shell()
  await a.sh('echo base | tee edited appended tagged')
  await devices.part()
  await a.sh('echo EDIT | tee edited tagged >>appended; sync edited appended tagged')
  await a.drive.journal.settle()
  await onB.ask('echo more | tee -a edited appended; sync edited appended; chmod 600 tagged')
  await onB.ask('exec 5<edited 6<appended; flock 5; flock 6')
  const etag = etagOf(await b.drive.stat('/tagged'))
  await devices.meet()
  t.not(etagOf(await b.drive.stat('/tagged')), etag)
  t.is(await b.sh('cat edited appended'), 'base\nmore\nbase\nmore')
  await onB.ask('echo mine | tee edited appended; exec 5<&- 6<&-')
  t.alike(await texts(t, devices, 'edited'), ['mine', 'EDIT\nmore'])
  t.alike(await texts(t, devices, 'appended'), ['mine', 'base\nEDIT\nmore'])
})

test('an edit that a merge hides behind a later append or touch updates the ctime', async (t) => {
  const devices = await MountedDevices.start(t, ['a', 'b'])
  const [a, b] = devices.all
  await a.sh('echo base | tee appended touched')
  await devices.part()
  await a.sh('echo EDIT | tee appended touched; sync appended touched')
  await a.drive.journal.settle()
  await b.sh('echo more >>appended; sync appended; touch touched')
  const ctimes = async () => (await b.sh('stat -c %z appended touched')).split('\n')
  const before = await ctimes()
  await devices.meet()
  t.is(await b.sh('cat appended touched'), 'EDIT\nmore\nEDIT')
  for (const [i, ctime] of (await ctimes()).entries()) t.not(ctime, before[i])
})

test('an open file stays private when it outlives its folder, and keeps its name in a restore', async (t) => {
  const devices = await MountedDevices.start(t, ['a', 'b'])
  const [a, b] = devices.all
  const onA = await a.shell()
  await onA.ask('mkdir -m 700 home; echo old | tee home/diary log; chmod 644 home/diary; exec 5>>home/diary 6>>log')
  await devices.settle()
  await b.sh('rm -r home')
  await devices.settle()
  await onA.ask('echo more >&5; exec 5>&-')
  await devices.settle()
  t.is(await b.sh('stat -c %a diary*'), '600')

  await onA.ask('echo old >locked; chmod 644 locked; exec 5<>locked; flock 5')
  for (const step of ['true', 'echo edit >locked', 'chmod 600 locked']) await b.sh(step).then(() => devices.settle())
  await onA.ask('echo mine >&5; exec 5>&-')
  await devices.settle()
  t.is(await b.sh('stat -c %a locked*'), '600\n600', 'a write under a lock does not undo a chmod')

  await a.drive.createSnapshot('one')
  await onA.ask('echo undone >&6')
  await a.drive.restore('/log', { snapshot: 'one' })
  await onA.ask('echo new >&6; exec 6>&-')
  await devices.settle()
  t.is(await b.sh('cat log'), 'old\nnew')
})

/** The folder `.dfs` of a mount, as programs use it. */
import { chmodSync } from 'node:fs'
import test, { type Assert } from 'brittle'
import { Drive } from '../../lib/drive.js'
import { DRIVERS, IS_LONG } from '../helpers/long.js'
import { mountpoint } from '../helpers/memmount.js'
import { MountedDevices, type MountedDevice } from '../helpers/mounted-devices.js'
import { run } from '../helpers/run.js'
import { scratchDir } from '../helpers/scratch.js'
import { ServedMount } from '../helpers/served-mount.js'
import { writeFiles } from '../helpers/snapshots.js'
import { random } from '../helpers/tree.js'
import { until } from '../helpers/until.js'

/** History combines the writes to a file within half a second. */
const BURST_MS = 500
const IS_ROOT = process.getuid!() === 0

/** Waits until earlier and later writes are separate versions, and returns a time between them as a folder name. */
async function quietMoment(): Promise<string> {
  const atMs = Date.now() + BURST_MS
  await until('the moment has passed', () => Date.now() > atMs + 20)
  return new Date(atMs).toISOString()
}

/** Runs a script in a folder, and returns its output and its errors. */
async function output(dir: string, script: string, ...prefix: string[]): Promise<string> {
  const [program, ...args] = [...prefix, 'sh', '-c', `cd "$0" && export LC_ALL=C && { ${script}; } 2>&1`, dir]
  return (await run(program, args)).stdout.trim()
}

/** A store with an old state, which is both in history and in the snapshot `s`, and a different present. */
async function storeWithPast(t: Assert): Promise<{ store: string; time: string }> {
  const store = scratchDir(t)
  const drive = await Drive.create(store)
  await drive.setConfig('retention', '30d')
  await writeFiles(drive, { '/docs/a': 'old\n', '/docs/sub/b': 'deleted\n', '/sparse': '' })
  const sparse = await drive.open('/sparse', 'r+')
  await sparse.write(1 << 20, Buffer.from('end'))
  await sparse.close()
  await drive.symlink('a', '/docs/link')
  await drive.setXattr('/docs/a', Buffer.from('user.color'), Buffer.from('red'))
  await drive.createSnapshot('s')
  const time = await quietMoment()
  await writeFiles(drive, { '/docs/a': 'the present\n', '/docs/newer': 'newer\n', '/sparse': 'full' })
  await drive.rm('/docs/sub', { recursive: true })
  await drive.close()
  return { store, time }
}

test('a past file has the mode and the ACL that keep out whom it kept out then', async (t) => {
  const [store, dir] = [scratchDir(t), await mountpoint(t)]
  await (await Drive.create(store, { retention: '30d' })).close()
  await ServedMount.start(t, { store, dir, driver: DRIVERS[0], options: '', lifeMs: 300_000 })
  await output(dir, 'umask 077; mkdir d; echo secret > d/f')
  const time = await quietMoment()
  await output(dir, 'echo public > d/f; chmod 755 d; chmod 644 d/f; setfacl -m u:5:r d/f')
  const shown = await output(dir, `cd .dfs/at/${time}; stat -c %a d d/f; getfacl -c d/f | grep -e mask -e other`)
  t.is(shown, '700\n600\nmask::---\nother::---')
})

for (const driver of DRIVERS) {
  test(`${driver}: the past and snapshots can be read, but not found or changed`, async (t) => {
    const { store, time } = await storeWithPast(t)
    const dir = await mountpoint(t)
    const options = IS_ROOT ? 'allow_other' : ''
    const mount = await ServedMount.start(t, { store, dir, driver, options, lifeMs: 300_000 })
    const sh = (script: string) => output(dir, script)
    t.is(
      await sh('ls -A . .dfs .dfs/at .dfs/snapshots | xargs'),
      '.: docs sparse .dfs: at snapshots .dfs/at: .dfs/snapshots: s',
    )
    t.is(await sh(`diff -r .dfs/at/${time} .dfs/snapshots/s`), '')

    for (const top of [`.dfs/at/${time}`, '.dfs/snapshots/s']) {
      t.is(
        await sh(`cd ${top}; find . | sort | xargs`),
        '. ./docs ./docs/a ./docs/link ./docs/sub ./docs/sub/b ./sparse',
      )
      t.is(await sh(`cd ${top}/docs; cat link; grep -r deleted; flock -s a cat a`), 'old\nsub/b:deleted\nold')
      t.is(await sh(`cp -a ${top} back && diff -r ${top} back && stat -c %s back/sparse && rm -r back`), '1048579')
      const changes = [
        'echo x > $0/docs/a',
        'echo x >> $0/docs/a',
        'touch $0/docs/a',
        'touch $0/new',
        'mkdir $0/new',
        'mkfifo $0/new',
        'ln -s a $0/new',
        'ln $0/docs/a out',
        'ln docs/a $0/new',
        'mv $0/docs/a out',
        'mv docs/a $0/docs/a',
        'mv $0 out',
        'chmod 600 $0/docs/a',
        'rm $0/docs/a',
        'mkdir $0/../new',
      ]
      const said = (await sh(changes.join('; ').replaceAll('$0', top))).split('\n')
      t.alike(
        said.map((line) => line.split(': ').at(-1)),
        changes.map(() => 'Read-only file system'),
        top,
      )
    }
    for (const change of ['rmdir .dfs', 'mv .dfs out', 'mv -T docs .dfs', 'mkdir .dfs/new', 'rmdir .dfs/snapshots'])
      t.ok((await sh(change)).endsWith('Read-only file system'), change)

    t.ok((await sh('ls .dfs/at/nonsense')).endsWith('No such file or directory'))
    t.ok((await sh('ls .dfs/at/3d')).endsWith('No data available'))
    t.is(await sh('cat .dfs/at/now/docs/a'), 'the present')
    if (IS_ROOT) {
      chmodSync(dir, 0o755)
      const asNobody = ['setpriv', '--reuid=65534', '--regid=65534', '--clear-groups']
      const said = await output(dir, `cat docs/a .dfs/snapshots/s/docs/a .dfs/at/${time}/docs/a`, ...asNobody)
      t.alike(
        said.split('\n').map((line) => line.split(': ').at(-1)),
        ['the present', 'Permission denied', 'Permission denied'],
      )
    }
    t.is(await sh('find . -mindepth 1 -delete; ls -A; cat .dfs/snapshots/s/docs/a'), 'old')
    await mount.stop()
  })
}

test('a mount shows a /.dfs that belongs to the drive', async (t) => {
  const [store, dir] = [scratchDir(t), await mountpoint(t)]
  const drive = await Drive.create(store)
  await writeFiles(drive, { '/.dfs/at/mine': 'mine' })
  await drive.close()
  const mount = await ServedMount.start(t, { store, dir, driver: 'kernel' })
  t.is(await output(dir, 'ls -A; echo more >> .dfs/at/mine; cat .dfs/at/mine'), '.dfs\nminemore')
  t.is(await output(dir, 'mv .dfs renamed; ls .dfs'), 'at\nsnapshots')
  await mount.stop()
})

/** A script that changes a few of a small set of paths. Commands that do not apply fail quietly. */
function randomChanges(next: () => number, count: number): string {
  const pick = (...items: string[]) => items[Math.floor(next() * items.length)]
  const folder = () => pick('d1', 'd2', 'd3', 'd1/d2', 'd2/d3')
  const file = () => `${pick('.', folder(), folder())}/${pick('a', 'b', 'c')}`
  const size = () => pick('10', '5000', '300000')
  const change = () =>
    pick(
      `mkdir -p ${folder()}`,
      `head -c ${size()} /dev/urandom > ${file()}`,
      `head -c ${size()} /dev/urandom > tmp; mv tmp ${file()}`,
      `echo ${next()} >> ${file()}`,
      `head -c 100 /dev/urandom | dd of=${file()} bs=100 seek=20 conv=notrunc`,
      `truncate -s ${size()} ${file()}`,
      `mv ${file()} ${file()}`,
      `ln ${file()} ${file()}`,
      pick(`rm ${file()}`, `rm -r ${folder()}`, `mv -T ${folder()} ${folder()}`),
    )
  return `set +e; { ${Array.from({ length: count }, change).join('; ')}; } 2>/dev/null; true`
}

async function withHistory(t: Assert): Promise<{ devices: MountedDevices; a: MountedDevice; b: MountedDevice }> {
  const devices = await MountedDevices.start(t, ['anna', 'bert'])
  const [a, b] = devices.all
  await a.drive.setConfig('retention', '30d')
  await devices.settle()
  return { devices, a, b }
}

for (let seed = 1; seed <= (IS_LONG ? 20 : 1); seed++) {
  test(`under random writes on two devices, the past and a snapshot equal copies (seed ${seed})`, async (t) => {
    const { devices, a, b } = await withHistory(t)
    const next = random(seed)
    const copies = scratchDir(t)
    const write = () => Promise.all([a, b].map((device) => device.sh(randomChanges(next, 25))))
    const compare = async (copy: string, top: string) => {
      for (const { dir } of [a, b]) t.is(await output(dir, `diff -r ${copies}/${copy} ${top}`), '', top)
    }
    const times: string[] = []
    for (let round = 0; round < (IS_LONG ? 6 : 3); round++) {
      if (round % 2 === 1) await devices.part()
      await write()
      if (round === 1) {
        await a.drive.createSnapshot('s')
        await a.sh(`cp -a . ${copies}/snapshot`)
      }
      await devices.meet()
      times.push(await quietMoment())
      await a.sh(`cp -a . ${copies}/${round}`)
    }
    await write()
    await devices.settle()
    for (const [round, time] of times.entries()) await compare(String(round), `.dfs/at/${time}`)
    await compare('snapshot', '.dfs/snapshots/s')

    await a.sh('find . -mindepth 1 -delete')
    await devices.settle()
    await a.drive.gc(undefined, { purgeHistory: true })
    for (const { drive, dir } of [a, b]) {
      await until('history is gone', async () => {
        await drive.gc(undefined, { keepHistory: false })
        return (await output(dir, `ls .dfs/at/${times[0]}`)).endsWith('No data available')
      })
      t.alike((await drive.fsck({ data: true })).problems, [])
    }
    await compare('snapshot', '.dfs/snapshots/s')
  })
}

test('a folder keeps its past when it is recreated while another device writes to it', async (t) => {
  const { devices, a, b } = await withHistory(t)
  await a.sh('mkdir -p d/sub; echo one > d/a; echo two > d/sub/b')
  await devices.part()
  const time = await quietMoment()
  const atMs = Date.parse(time)
  await a.sh('rm -r d; mkdir d; echo new > d/new; sync d/new')
  await quietMoment()
  await b.sh('echo late > d/late')
  await devices.meet()
  t.is(await a.sh('ls d | xargs'), 'late new')

  for (const { dir, drive } of [a, b]) {
    t.is(await output(dir, `cd .dfs/at/${time} && grep -r . | sort`), 'd/a:one\nd/sub/b:two')
    const names: string[] = []
    for await (const { name } of drive.opendirThen('/d/sub', atMs)) names.push(name.toString())
    t.alike(names, ['b'])
    t.is((await drive.versions('/d/sub/b')).events[0].what, 'deleted')
    t.alike((await drive.trash('/d')).entries.map(({ path }) => path.toString()).sort(), ['/d/a', '/d/sub'])
  }
  await a.drive.restore('/d/sub/b', { atMs, to: '/file' })
  await a.drive.restore('/d', { atMs, to: '/folder' })
  await a.drive.undelete('/d')
  await devices.settle()
  t.is(await b.sh('cat file folder/a folder/sub/b d/a d/sub/b | xargs'), 'two one two one two')
})

test('the past follows a device that returns, and becomes stale when history ends', async (t) => {
  const { devices, a, b } = await withHistory(t)
  await devices.part()
  await b.sh('mkdir d; echo late > d/late; sync d/late')
  await quietMoment()
  await a.sh('mkdir d; echo first > d/first')
  const time = await quietMoment()
  const shell = await a.shell()
  t.is(await shell.ask(`cd .dfs/at/${time}/d; ls; cat late 2>/dev/null; exec 3< first`), 'first')
  await devices.meet()
  await until('the older change shows', async () => (await shell.ask('ls | xargs; cat late')) === 'first late\nlate')
  await a.drive.setConfig('retention', '0')
  await a.drive.gc(undefined, { keepHistory: false })
  for (const command of ['read -u 3', 'cat unknown'])
    t.ok((await shell.ask(`LC_ALL=C ${command}`)).endsWith('Stale file handle'), command)
})

test('snapshots that two devices create while apart are all kept', async (t) => {
  const { devices, a, b } = await withHistory(t)
  t.is(await a.sh('ls .dfs/snapshots'), '')
  await devices.part()
  for (const [i, device] of [a, b].entries()) {
    await device.sh(`echo ${i} > file; echo ${i} > 'file (conflict, desk, 2026-05-01)'`)
    await device.drive.createSnapshot(`only-${i}`)
    await device.drive.createSnapshot('both')
    t.is(await device.sh('ls .dfs/snapshots | xargs; rm file*'), `both only-${i}`)
  }
  await devices.meet()
  for (const device of [a, b]) {
    t.is(await device.sh('ls -A; cat .dfs/snapshots/only-*/file; cat .dfs/snapshots/both*/file | sort'), '0\n1\n0\n1')
    t.is((await device.attempt('touch .dfs/snapshots/only-0/file || touch .dfs/snapshots/only-1/file')).code, 1)
  }
  t.is((await a.drive.conflicts()).length, 0, 'there is nothing to resolve')
  for (const { name } of await b.drive.snapshots()) await b.drive.removeSnapshot(name)
  await devices.settle()
  t.is(await a.sh('ls .dfs/snapshots'), '')
  t.alike(await a.drive.conflicts(), [])
})

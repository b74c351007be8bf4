/** The files that a lost device had saved to other devices only, after its removal. */
import test from 'brittle'
import { randomBytes } from 'node:crypto'
import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import type { MemberName, RecoveredFiles } from '../../lib/api.js'
import { Drive } from '../../lib/drive.js'
import { recoverFiles } from '../../lib/join/recover-files.js'
import type { LateChanges } from '../../lib/swarm/log-sync/late-changes.js'
import { assertSameTrees } from '../helpers/agreement.js'
import { joinDrive, sameTree, TestDevice } from '../helpers/devices.js'
import { names } from '../helpers/group.js'
import { longTest } from '../helpers/long-test.js'
import { Household } from '../helpers/household.js'
import { dfs } from '../helpers/mount.js'
import { must } from '../helpers/run.js'
import { scratchDir } from '../helpers/scratch.js'
import { settled } from '../helpers/settled.js'
import { write } from '../helpers/storing.js'
import { listing, Thief } from '../helpers/thief.js'
import { until } from '../helpers/until.js'

const LOOPBACK = { NODE_HOST: '127.0.0.1' }
const SUMS = 'find . -type f -size +0 -print0 | sort -z | xargs -0 cksum; find . -type l -printf "%p %l\\n"'

const sh = (dir: string, script: string) => must('bash', ['-ec', `cd "$0"; ${script}`, dir])

async function findings(device: TestDevice) {
  const { verdict } = await device.status()
  return [verdict!, ...verdict!.others]
}

test('files that only a storage device has are reported, and recovered on request', async (t) => {
  const [desk, lap, box] = ['desk', 'lap', 'box'].map((name) => new TestDevice(t, name, LOOPBACK))
  await desk.mount()
  await sh(
    desk.dir,
    'mkdir -p work/a; cd work; head -c 3000000 /dev/urandom >a/image; seq 9 | tee log saved ../replaced >../both',
  )
  await joinDrive(desk, lap)
  await lap.mount()
  await joinDrive(desk, box, 'storage')
  box.start('serve', '--peer', await lap.address())
  await until('the box is a guest', async () => (await desk.devices()).some(({ name }) => name === 'box'))
  await desk.ok('devices', 'add', (await box.status()).device, '--role', 'storage')
  await sameTree(desk, lap)
  await desk.ok('sync', '--wait')
  await desk.unmount()

  await sh(
    lap.path('work'),
    `printf edit | dd of=a/image bs=1 seek=1500000 conv=notrunc status=none; truncate -s 2500000 a/image; mv a b
     echo more >>log; echo new >tmp; mv tmp saved; ln -s log link; echo gone >gone; sync gone; rm gone
     head -c 5000000 /dev/urandom >thesis; mkdir many; for n in {1..300}; do echo $n >many/$n; done
     git init -q; git add log; git -c user.name=a -c user.email=a@example.com commit -qm first
     printf X | dd of=../both conv=notrunc status=none; echo late >>../replaced`,
  )
  const expected = await sh(lap.path('work'), SUMS)
  await lap.ok('sync', '--acks', '1')
  await box.ok('pause')
  writeFileSync(lap.path('unsent'), randomBytes(20 << 20))
  await lap.ok('sync')
  await until('the box knows of the last file', async () => (await box.status()).chunks.owed > 0)
  await lap.crash()
  await box.ok('resume')

  const removal = await desk.dfs(['devices', 'remove', 'lap', '--yes'])
  t.ok(/box: may have changes.*dfs devices recover/.test(removal.stderr), removal.stderr)
  t.ok((await desk.dfs(['devices', 'recover', 'lap'])).stderr.includes('mount first'))
  await desk.mount('--peer', await box.address())
  writeFileSync(desk.path('both'), 'changed on desk')
  await sh(desk.dir, 'echo new >new; mv new replaced')
  const { advice } = await until('desk reports the files', async () =>
    (await findings(desk)).find(({ code }) => code === 'late-files'),
  )
  t.alike(readdirSync(desk.dir).sort(), ['both', 'replaced', 'work'], 'nothing arrives unasked')
  t.ok((await desk.dfs(['devices', 'recover', 'box'])).stderr.includes('no connected storage device has'))

  const { folder, incomplete, mixed, hasGap } = await until('the connection lasts through a recovery', () =>
    desk.json<RecoveredFiles>(...advice!.split('`')[1].split(' ').slice(1)),
  )
  t.alike([incomplete.paths, mixed.paths, hasGap], [['/unsent'], ['/both'], false])
  t.is(await sh(desk.path(folder!, 'work'), SUMS), expected)
  t.is(await sh(desk.path(folder!), 'tail -n 2 replaced'), '9\nlate\n')
  t.alike([readFileSync(desk.path('both'), 'utf8'), existsSync(desk.path('work/thesis'))], ['changed on desk', false])
  await until('desk is up to date', async () => (await findings(desk))[0].code === 'up-to-date')
  await box.ok('stop')
  t.is(await sh(desk.path(folder!, 'work'), SUMS), expected, 'desk has downloaded the content')
  t.is((await desk.dfs(['fsck'])).code, 0)
})

test('a recovery fails if the storage device goes away before it has said which content it has', async (t) => {
  const drive = await Drive.create(scratchDir(t))
  t.teardown(() => drive.close())
  const device = randomBytes(32)
  const offered: LateChanges[] = []
  const ops = async function* () {
    offered.pop()
    yield* []
  }
  offered.push({ device, name: 'lap', position: 1, isRecovered: false, hasFiles: true, hasGap: () => false, ops })
  const late = { list: () => offered, held: async () => new Set<string>(), fetchMissing() {} }
  const { keys, replica, posix, clock } = drive
  const recovery = recoverFiles({ keys, replica, posix, clock, network: { late } }, 'lap')
  await t.exception(recovery, /interrupted; try again/)
  t.absent(replica.settings.ofDevice(device, 'recovered'))
})

test('with late-files set to drop, a device keeps no file of the removed one', async (t) => {
  const home = new Household(t)
  const desk = await home.add('desk')
  await desk.drive.setConfig('late-files', 'drop')
  const [lap, lost] = [await home.add('lap'), await home.add('lost')]
  await home.leave(desk)
  await write(lost.drive, '/late', Buffer.from('late'))
  await home.leave(lost)
  t.alike(await names(lap.drive), ['late'])
  const removal = await dfs(['--store', desk.dir, 'devices', 'remove', 'lost', '--yes'])
  t.ok(/lap: may have changes.*discards.*late-files keep/.test(removal.stderr), removal.stderr)
  await lap.stop()
  await desk.start()
  await write(desk.drive, '/new', Buffer.from('new'))
  await home.comeBack(lap, { resyncs: true })
  await settled([desk.drive, lap.drive])
  await assertSameTrees([desk.dir, lap.dir])
  t.alike(await names(lap.drive), ['new'])
})

test('a read-only device keeps the files that only it has, until the user saves them', async (t) => {
  const home = new Household(t)
  const desk = await home.add('desk')
  const [tv, lost] = [await home.add('tv', undefined, undefined, 'read-only'), await home.add('lost')]
  await desk.drive.addDevice((await tv.drive.status()).device, 'read-only', 'tv')
  await write(desk.drive, '/edited', Buffer.from('old'))
  await write(desk.drive, '/shared', Buffer.from('shared'))
  await home.leave(desk)
  const late = { edited: Buffer.from('new'), 'work/thesis': randomBytes(700_000) }
  await lost.drive.mkdir('/work')
  for (const [path, data] of Object.entries(late)) await write(lost.drive, `/${path}`, data)
  await home.leave(lost)
  await tv.stop()
  const removal = await dfs(['--store', desk.dir, 'devices', 'remove', 'lost', '--yes', '--keep', 'all'])
  t.ok(/tv: may have changes.*keep those files/.test(removal.stderr))
  await desk.start()
  await home.comeBack(tv, { resyncs: true })
  await settled([desk.drive, tv.drive])
  await assertSameTrees([desk.dir, tv.dir])
  await tv.drive.gc(undefined, { keepHistory: false })
  await tv.stop()

  const onTv = (...args: string[]) => dfs(['--store', tv.dir, ...args])
  t.ok(/kept 2 files that the drive lacks/.test((await onTv('status')).stdout))
  t.is((await onTv('fsck')).code, 0)
  const folder = scratchDir(t)
  t.not((await onTv('devices', 'recover', '--to', folder)).code, 0, 'the folder must be new')
  const saving = await onTv('devices', 'recover', '--to', `${folder}/saved`)
  t.ok(saving.stdout.includes('Moved 2 files'), saving.stderr)
  for (const [path, data] of Object.entries(late)) t.ok(data.equals(readFileSync(`${folder}/saved/${path}`)), path)
  t.absent(/that the drive lacks/.test((await onTv('status')).stdout))
})

longTest('a cache keeps a late edit of a large file whose other parts only the drive has', async (t) => {
  const home = new Household(t)
  const desk = await home.add('desk')
  const [lap, lost] = [await home.add('lap', 64 << 20), await home.add('lost')]
  const [image, edit, at] = [randomBytes(8 << 20), randomBytes(1000), 7 << 20]
  await write(desk.drive, '/image', image)
  await home.leave(desk)
  const file = await lost.drive.open('/image', 'r+')
  await file.write(at, edit).finally(() => file.close())
  edit.copy(image, at)
  // The recovery of this file puts the new chunk into the drive first.
  await write(lost.drive, '/a note', edit)
  await settled([lost.drive, lap.drive])
  const cached = await lap.drive.open('/image')
  await cached.read(at, edit.length).finally(() => cached.close())
  t.ok((await lap.drive.locality('/image')).bytesElsewhere > 0)
  await home.leave(lost)
  await lap.stop()
  await dfs(['--store', desk.dir, 'devices', 'remove', 'lost', '--yes'])
  await desk.start()
  await home.comeBack(lap, { resyncs: true })
  await settled([desk.drive, lap.drive])
  const folder = (await names(desk.drive)).find((name) => name.startsWith('recovered'))
  t.ok(image.equals(await desk.drive.fs.readFile(`/${folder}/image`)))
})

test('a device that has removed itself is reported, and can be removed by its name', async (t) => {
  const [desk, lost] = ['desk', 'lost'].map((name) => new TestDevice(t, name, LOOPBACK))
  await desk.mount()
  await joinDrive(desk, lost)
  await lost.mount()
  writeFileSync(lost.path('earlier'), 'earlier')
  await sameTree(desk, lost)
  for (const device of [lost, desk]) await device.unmount()
  const [victim, stolen] = await Promise.all([desk, lost].map(({ store }) => Drive.open(store)))
  const thief = new Thief(stolen.keys, stolen.device)
  const grants = victim.membership.members().flatMap((one) => (one.name === 'lost' ? [] : listing(one.key, one)))
  thief.offer(victim.membership, [thief.sign({ grants, removed: [listing(thief.key)] })])
  victim.journal.touched()
  await Promise.all([victim.close(), stolen.close()])

  await desk.mount()
  t.ok((await desk.status()).warnings!.some((text) => text.includes('seems to have removed itself')))
  const { removed } = await desk.json<{ removed: MemberName[] }>('devices', 'remove', 'lost', '--yes')
  t.alike(
    removed.map(({ isKey }) => isKey),
    [false, true, true, true],
  )
  t.alike([(await desk.status()).warnings, readdirSync(desk.dir)], [[], ['earlier']])
  t.ok((await desk.dfs(['devices', 'remove', 'lost', '--yes'])).stderr.includes('no device has the name'))
})

test('an invited device that has never started does not weaken a removal', async (t) => {
  const [desk, lost, fresh] = ['desk', 'lost', 'fresh'].map((name) => new TestDevice(t, name, LOOPBACK))
  await desk.mount()
  for (const device of [lost, fresh]) {
    const { words } = await desk.json<{ words: string }>('invite', '--no-wait')
    await device.ok('join', words, '--peer', await desk.address())
  }
  const { stderr } = await desk.dfs(['devices', 'remove', 'lost', '--yes'])
  t.absent(stderr.includes('do not yet hold'), stderr)
})

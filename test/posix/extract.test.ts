/** docs/examples/dfs-extract.py, which reads a backup without dfs. */
import { readdirSync, readFileSync, rmSync } from 'node:fs'
import { basename, join } from 'node:path'
import { pathToFileURL } from 'node:url'
import test, { type Assert } from 'brittle'
import { restoreBackup } from '../../lib/backup/restore.js'
import { backedUpDrive, flipByte, makeFinal, useSmallParts, writeMany, writeRandom } from '../helpers/backups.js'
import { longTest } from '../helpers/long-test.js'
import { mountpoint } from '../helpers/memmount.js'
import { MountedDevice } from '../helpers/mounted-devices.js'
import { need } from '../helpers/programs.js'
import { fixtureOf, unpacked } from '../helpers/released.js'
import { repack, wornFile } from '../helpers/repacking.js'
import { must, REPOSITORY, run } from '../helpers/run.js'
import { scratchDir } from '../helpers/scratch.js'

const SCRIPT = join(REPOSITORY, 'docs/examples/dfs-extract.py')
const LISTING = `cd "$0"; export LC_ALL=C; {
  find . -mindepth 1 -type d -printf '%p %m %T@\\n' -o -printf '%p %y %m %T@ %n %s %l\\n'
  find . -type f -exec cksum {} + -exec getfattr -d {} +
} | cat -v | sort`

function reader(key: string, ...args: string[]) {
  need('python3')
  return run('python3', [SCRIPT, ...args], { input: key })
}

async function extracted(t: Assert, key: string, backup: string, ...options: string[]) {
  const dir = scratchDir(t)
  return { dir, ...(await reader(key, ...options, backup, dir)) }
}

async function mounted(t: Assert, store: string): Promise<MountedDevice> {
  const device = new MountedDevice(t, store, await mountpoint(t))
  await device.start()
  return device
}

/** Returns the folder that the script has written. */
async function compareWithMount(t: Assert, key: string, backup: string, setId?: string): Promise<string> {
  const { dir, code, stderr } = await extracted(t, key, backup, ...(setId ? ['--set', setId] : []))
  t.is(code, 0, stderr)
  const store = join(scratchDir(t), 'store')
  await restoreBackup(store, key, { address: pathToFileURL(backup).href, setId })
  const device = await mounted(t, store)
  const expected = await must('sh', ['-ec', LISTING, device.dir])
  t.not(expected, '')
  t.is(await must('sh', ['-ec', LISTING, dir]), expected)
  await device.stop()
  return dir
}

for (const release of ['9a4394ee', 'dfdd1394']) {
  test(`every set of a backup of ${release} equals a mount of the restored drive`, async (t) => {
    const backup = join(await unpacked(t, release, 'backup.tar.xz'), 'usb')
    const [key, removedKey] = ['key.txt', 'removed-key.txt'].map((name) =>
      readFileSync(fixtureOf(release, name), 'utf8'),
    )
    const sets = (await reader(key, '--list', backup)).stdout.match(/^\w+/gm)!
    t.ok(sets.length > 1)
    for (const set of sets) await compareWithMount(t, key.trim(), backup, set)
    const refused = await extracted(t, removedKey, backup)
    t.alike([refused.code, refused.stderr.includes(`--set ${sets[0]}`)], [1, true], refused.stderr)
  })
}

test('a new backup with odd names, links, holes, a repack and two removals equals a mount', async (t) => {
  useSmallParts(t)
  const { drive, target } = await backedUpDrive(t)
  await wornFile(drive)
  await repack(drive)
  await drive.close()
  const device = await mounted(t, drive.dir)
  await device.sh(`mkdir -p a/empty; seq 99999 >a/f; ln a/f link; ln -s ../nowhere a/symlink
    for name in "$(printf 'new\\nline')" "$(printf '\\377\\376')" ' -é\\ ' "$(printf '%0255d' 0)"; do echo odd >"./$name"; done
    truncate -s 20M holes; echo x | dd of=holes bs=1 seek=5000000 conv=notrunc status=none
    mkfifo fifo; touch -d '1960-01-01 00:00:00.5' old; setfattr -n user.note -v text a/f; chmod 400 a/f`)
  for (const kind of ['storage', 'read-only'] as const) {
    const { replica, membership } = device.drive
    await device.drive.key(kind)
    replica.remove(membership.members().filter(({ role }) => role === kind))
    await device.sh(`echo ${kind} >${kind}; ln -s ${kind} to-${kind}`)
  }
  const [key, readOnlyKey] = [await device.drive.key('full'), await device.drive.key('read-only')]
  await device.drive.runBackup('usb')
  const dir = await compareWithMount(t, key, target.dir)
  t.ok(parseInt(await must('du', ['-k', join(dir, 'holes')])) < 4096, 'holes take no space')
  t.is((await extracted(t, readOnlyKey, target.dir)).code, 0)
})

test('damage is reported, and no wrong byte is written', async (t) => {
  const { drive, key, target } = await backedUpDrive(t)
  const intact = await writeRandom(drive, '/intact', 50_000)
  const { set: first } = await drive.runBackup('usb')
  await writeRandom(drive, '/later', 50_000)
  await drive.runBackup('usb')
  const [head, part, pack] = ['sets', 'metadata', 'packs'].map((kind) => target.objects(kind).at(-1)!)
  const withFlipped = async (path: string, offset: number) => {
    flipByte(path, offset)
    return extracted(t, key, target.dir).finally(() => flipByte(path, offset))
  }

  for (const object of [head, part]) {
    const { code, stderr, dir } = await withFlipped(object, 60)
    t.alike([code, readdirSync(dir)], [1, []])
    t.ok(stderr.includes(basename(object)) && stderr.includes(`--set ${first.id}`), stderr)
  }
  const withoutList = await withFlipped(pack, -10)
  t.alike([withoutList.code, readdirSync(withoutList.dir)], [0, ['intact', 'later']])

  const damaged = await withFlipped(pack, 30_000)
  rmSync(pack)
  for (const { code, stderr, dir } of [damaged, await extracted(t, key, target.dir)]) {
    t.alike([code, readdirSync(dir)], [5, ['intact']])
    t.ok(stderr.includes('Not restored: /later'), stderr)
    t.alike(readFileSync(join(dir, 'intact')), intact)
  }
})

longTest('every set of a backup with formats 1 and 3 equals a mount of the restored drive', async (t) => {
  const dir = await unpacked(t, 'backup-3', 'backup.tar.xz')
  const [key, backup] = [readFileSync(join(dir, 'key.txt'), 'utf8').trim(), join(dir, 'usb')]
  const sets = (await reader(key, '--list', backup)).stdout.match(/^\w+(?=.*UTC$)/gm)!
  t.is(sets.length, 3)
  for (const set of sets) await compareWithMount(t, key, backup, set)
})

longTest('a damaged part or list that sets share is reported, until a later run has replaced it', async (t) => {
  useSmallParts(t)
  const { drive, key, target } = await backedUpDrive(t)
  await writeMany(drive, '/many', 60)
  for (const kind of ['lists', 'parts']) {
    await drive.fs.writeFile(`/${kind}`, kind)
    await makeFinal(drive)
    const before = new Set(target.objects())
    const { set } = await drive.runBackup('usb')
    const object = target.objects(kind).find((path) => !before.has(path))!
    flipByte(object, 60)
    const { code, stderr, dir } = await extracted(t, key, target.dir)
    t.alike([code, readdirSync(dir), stderr.includes(basename(object))], [1, [], true], stderr)
    await drive.checkBackup('usb', { data: true })
    await drive.runBackup('usb')
    await compareWithMount(t, key, target.dir, set.id)
  }
})
